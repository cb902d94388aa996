/** A JetStream API error, with the server's text. Source: nats-server 2.15.2 server/errors.json. */
export class RequestError extends Error {
  constructor(
    readonly status: number,
    readonly errorCode: number,
    description: string,
  ) {
    super(description);
  }

  /** The `error` field of a response. */
  get apiError(): object {
    return { code: this.status, err_code: this.errorCode, description: this.message };
  }
}

const badRequest = 10_003;

/** The error for a feature that only a real server has. */
export function unsupported(what: string): RequestError {
  return new RequestError(
    400,
    badRequest,
    `the embedded broker does not support ${what}: test it on a real nats-server`,
  );
}

export const streamNotFound = (): RequestError => new RequestError(404, 10_059, 'stream not found');
export const consumerNotFound = (): RequestError => new RequestError(404, 10_014, 'consumer not found');
export const noMessageFound = (): RequestError => new RequestError(404, 10_037, 'no message found');
export const invalidStream = (reason: string): RequestError => new RequestError(500, 10_052, reason);
export const invalidJson = (reason: string): RequestError => new RequestError(400, 10_025, `invalid JSON: ${reason}`);
