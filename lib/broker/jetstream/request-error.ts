/** A request that is refused, as the server words it. Source: nats-server 2.15.2 server/errors.json. */
export class RequestError extends Error {
  constructor(
    readonly status: number,
    readonly errorCode: number,
    description: string,
  ) {
    super(description);
  }

  /** As it stands in an answer. */
  get apiError(): object {
    return { code: this.status, err_code: this.errorCode, description: this.message };
  }
}

const badRequest = 10_003;

/** What a real server does, and the embedded one does not. */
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
