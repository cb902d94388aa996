/** The values of `err_code` that callers check for. Source: nats-server 2.15.2 server/errors.json. */
export const errorCodes = {
  clusterUnavailable: 10_008,
  noMessageFound: 10_037,
  insufficientStorage: 10_047,
  invalidStreamConfig: 10_052,
  subjectOverlap: 10_065,
  wrongLastSequence: 10_071,
  notClustered: 10_074,
  maxBytesRequired: 10_113,
  tooManyAckPending: 10_121,
  duplicateInProcess: 10_158,
  /** Like `wrongLastSequence`, but without the actual sequence. */
  wrongLastSequenceConstant: 10_164,
} as const;
