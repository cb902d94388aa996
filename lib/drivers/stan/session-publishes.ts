import type { PublishAttemptDone } from '../../core/driver/driver.js';
import type { StanError } from '../../core/errors/base.js';
import { PublishRefusedError } from '../../core/errors/publish.js';
import type { EncodedData } from '../../core/util/encoded-data.js';
import { OpenAttempts } from '../shared/open-attempts.js';
import { createUnknownClientError } from './liveness.js';
import type { OutboundCommands } from './outbound-commands.js';
import { guidLength, PublishGuids, PublishEncoder } from './publish-message.js';
import type { PublishOrigin } from './publish-message.js';
import { classifyStanError } from './server-errors.js';
import { getErrorText, toPublishError } from './stan-error-mapping.js';
import type { StanClient } from './vendor-internals.js';

/**
 * Protobuf field tag of `pb.PubAck`: guid = 1 (string); an error would follow it. Source: stan.go 0.10.4
 * pb/protocol.proto.
 */
const guidTag = 0x0a;
const successLength = guidLength + 2;

interface PendingPublish {
  readonly subject: string;
  readonly done: PublishAttemptDone;
}

export interface PublishesSetup {
  readonly client: StanClient;
  readonly clientId: string;
  readonly commands: OutboundCommands;
  /** Called if the server rejects a publish because it does not know this client. */
  readonly onUnknownClient: (error: StanError) => void;
}

/**
 * The unacked publishes of one session, in send order, keyed by the number in their guid. The vendor's client keys an
 * object by guid, and adding and deleting such a key costs more than the rest of a publish. Publishes that an app makes
 * through the vendor's client stay with that client.
 * Source: node-nats-streaming 0.3.2 lib/stan.js (publish, processAck, removeAck).
 */
export class SessionPublishes {
  private readonly open = new OpenAttempts<PendingPublish>();
  private readonly guids = new PublishGuids();
  private readonly encoder: PublishEncoder;
  private count = 0;
  /** The last publish before the latest reconnect. */
  private lastBeforeReconnect = 0;

  constructor(private readonly setup: PublishesSetup) {
    const { client, clientId } = setup;
    const { pubPrefix, ackSubject, connId } = client;
    const origin: PublishOrigin = { pubPrefix, ackSubject, clientId, connId };
    this.encoder = new PublishEncoder(origin, this.guids);
    this.patchRemoveAck(client);
  }

  send(subject: string, data: EncodedData, done: PublishAttemptDone, headerText: string): void {
    this.count = this.open.add({ subject, done });
    this.encoder.send(this.setup.commands, subject, this.count, data, headerText);
  }

  /** Parses an ack in the stream. Returns false for errors, and for acks of the vendor client's own publishes. */
  receiveAck(bytes: Buffer, from: number, to: number): boolean {
    if (to - from !== successLength || bytes[from] !== guidTag || bytes[from + 1] !== guidLength) return false;
    const number = this.guids.read(bytes, from + 2);
    if (number === undefined) return false;
    // A late ack changes nothing: the outcome has been reported.
    this.open.take(number)?.done(undefined, this.guids.format(number));
    return true;
  }

  /**
   * Handles a permissions violation by failing the oldest publish to that subject, since the server reads them in
   * order. Returns false if `natsSubject` is not a publish subject.
   */
  rejectForbidden(natsSubject: string, reason: string): boolean {
    const prefix = `${this.setup.client.pubPrefix}.`;
    if (!natsSubject.startsWith(prefix)) return false;
    const subject = natsSubject.slice(prefix.length);
    const number = this.open.numbers().find((open) => this.open.at(open)?.subject === subject);
    if (number === undefined) return true;
    const advice = `add "${natsSubject}" to the user's permissions to publish`;
    const cause = new PublishRefusedError(subject, reason, { advice });
    this.open.take(number)?.done({ outcome: 'refused', cause }, this.guids.format(number));
    return true;
  }

  /** Fails all pending publishes as possibly stored, in send order. */
  failAll(cause: StanError): void {
    this.failUpTo(this.count, cause);
  }

  /**
   * Fails the publishes that were sent before the previous reconnect. Their acks were lost with a connection or a
   * server, so they would stay pending for the life of the session. Later publishes may still be acked.
   */
  failUnacked(cause: StanError): void {
    this.failUpTo(this.lastBeforeReconnect, cause);
    this.lastBeforeReconnect = this.count;
  }

  private failUpTo(last: number, cause: StanError): void {
    // Publishes that a callback adds have higher numbers.
    for (const number of this.open.numbers()) {
      if (number > last) return;
      this.open.take(number)?.done({ outcome: 'unknown', cause }, this.guids.format(number));
    }
  }

  /** Intercepts the acks that the client parses itself: it looks each one up with `removeAck()`. */
  private patchRemoveAck(client: StanClient): void {
    const removeClientAck = client.removeAck;
    client.removeAck = (guid) => {
      const number = this.guids.parse(guid);
      const publish = number === undefined ? undefined : this.open.take(number);
      if (publish === undefined) return removeClientAck.call(client, guid);
      return { ah: (error) => this.settle(publish, error, guid) };
    };
  }

  private settle({ subject, done }: PendingPublish, error: unknown, guid: string): void {
    if (error === undefined || error === null || error === '') done(undefined, guid);
    else if (classifyStanError('publish', getErrorText(error)) === 'session') this.settleUnknownClient(done, guid);
    else done(toPublishError(subject, getErrorText(error)), guid);
  }

  private settleUnknownClient(done: PublishAttemptDone, guid: string): void {
    const cause = createUnknownClientError(this.setup.clientId);
    // This server has not stored the event, but another one may have [STAN-FO-8].
    done({ outcome: 'unknown', cause }, guid);
    this.setup.onUnknownClient(cause);
  }
}
