import type { PublishAttemptDone } from '../../core/driver/driver.js';
import { OpenAttempts } from '../shared/open-attempts.js';
import { SessionLostError } from '../../core/errors/connection.js';
import type { StanError } from '../../core/errors/base.js';
import { PublishRefusedError } from '../../core/errors/publish.js';
import type { EncodedData } from '../../core/encoded-data.js';
import type { OutboundCommands } from './outbound-commands.js';
import { guidLength, PublishGuids, PublishEncoder } from './publish-message.js';
import type { PublishOrigin } from './publish-message.js';
import { classifyStanError } from './server-errors.js';
import { getErrorText, toPublishRefusal } from './stan-error-mapping.js';
import type { StanClient } from './vendor-internals.js';

/** Protobuf field tag of `pb.PubAck`: guid = 1 (string); an error would come behind it. Source: stan.go 0.10.4 pb/protocol.proto. */
const guidTag = 0x0a;
const successLength = guidLength + 2;

interface PendingPublish {
  readonly subject: string;
  readonly done: PublishAttemptDone;
}

/** What this class needs from its session. */
export interface PublishesSetup {
  readonly client: StanClient;
  readonly clientId: string;
  readonly commands: OutboundCommands;
  /** Called if the server answers a publish with "unknown client". */
  readonly onForgotten: (error: StanError) => void;
}

/**
 * The unanswered publishes of one session, in order of sending, by the number in their guid. The vendor's client would
 * keep them in an object by guid: adding and deleting a key of 22 characters takes longer than the rest of a publish.
 * Publishes that an app makes with the client itself stay in the client.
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

  /** Reads an ack from the stream. Returns false for the acks of the client's own publishes, and for refusals. */
  receiveAck(bytes: Buffer, from: number, to: number): boolean {
    if (to - from !== successLength || bytes[from] !== guidTag || bytes[from + 1] !== guidLength) return false;
    const number = this.guids.read(bytes, from + 2);
    if (number === undefined) return false;
    // A late ack changes nothing: the outcome has been reported.
    this.open.take(number)?.done(undefined, this.guids.format(number));
    return true;
  }

  /**
   * The NATS server has refused a publish because of permissions: the oldest one to this subject, since it reads them in
   * order. Returns false if `natsSubject` is not a subject for publishes.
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

  /** Reports all open publishes as possibly stored, in order of sending: no answer will come. */
  failAll(cause: StanError): void {
    this.failUpTo(this.count, cause);
  }

  /**
   * Fails the publishes that were sent before the previous reconnect. Their acks were lost with a connection or a server,
   * and would stay open as long as the session. Later publishes may still be answered.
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

  /** Handles the acks that the client has parsed: it looks each one up with `removeAck()`. */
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
    else if (classifyStanError('publish', getErrorText(error)) === 'session') this.settleForgotten(done, guid);
    else done(toPublishRefusal(subject, getErrorText(error)), guid);
  }

  private settleForgotten(done: PublishAttemptDone, guid: string): void {
    const cause = new SessionLostError(this.setup.clientId, 'the server no longer knows this client');
    // The server that answers has not stored it, but another one may have [STAN-FO-8].
    done({ outcome: 'unknown', cause }, guid);
    this.setup.onForgotten(cause);
  }
}
