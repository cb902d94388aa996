import { PublishRefusedError } from '../errors/publish.js';

/** The stream of a dead-letter queue has no room. The message holds no outside text, so health may show it. */
export class QueueFullError extends PublishRefusedError {
  constructor(subject: string, stream: string, advice: string) {
    super(subject, `the stream "${stream}" is nearly full`, { advice });
  }
}
