import { randomId } from '../base/strings.js';
import type { Clock } from '../clock/clock.js';
import type { EventFeed, BrokerSubscriptionInfo } from '../events/broker-events.js';
import type { FaultPlan } from '../faults/fault-plan.js';
import type { FaultPoint } from '../faults/fault-point.js';
import type { Bus, BusMessage, BusSubscription } from '../nats/bus.js';
import { apiPrefix, JetStreamApi } from './api.js';
import type { Consumer, Delivery } from './consumer.js';
import { getHeader, noHeaders } from './headers.js';
import type { HeaderBlock } from './headers.js';
import type { StoredMessage } from './message-log.js';
import { RequestError } from './request-error.js';
import { Stream } from './stream.js';
import type { StreamConfig } from './stream-config.js';

export interface JetStreamDependencies {
  readonly clock: Clock;
  readonly faults: FaultPlan;
  readonly events: EventFeed;
}

/** The header in which nestjs-stan sends the headers of an event (`lib/drivers/jetstream/nats-headers.ts`). */
const eventHeaders = 'Stan-Headers';
/** The consumer metadata that nestjs-stan writes (`lib/drivers/jetstream/reading/service-consumer.ts`). */
const metadataKeys = {
  client: 'nestjs-stan.client',
  group: 'nestjs-stan.group',
  durable: 'nestjs-stan.durable',
} as const;

const ackPrefix = '$JS.ACK.';

/**
 * An in-memory JetStream that follows nats-server 2.15.2: streams, pull consumers, schedules. `start()` and `stop()`
 * attach it to a NATS server and detach it; its data survives both.
 */
export class JetStreamServer {
  readonly streams = new Map<string, Stream>();
  private readonly api: JetStreamApi;
  private bus: Bus | undefined;
  /** The bus subscriptions for each stream's subjects. */
  private readonly streamSubscriptions = new Map<Stream, readonly BusSubscription[]>();
  private isCopying = false;
  /** The inboxes that have received a delivery. */
  private readonly readers = new Set<string>();

  constructor(private readonly parts: JetStreamDependencies) {
    this.api = new JetStreamApi({
      streams: this.streams,
      nowMs: () => parts.clock.nowMs(),
      newId: randomId,
      makeStream: (config) => this.makeStream(config),
      updateStream: (stream, config) => this.updateStream(stream, config),
      removeStream: (stream) => this.removeStream(stream),
      send: (subject, headers, data) => this.send(subject, headers, data),
    });
  }

  start(bus: Bus): void {
    this.bus = bus;
    bus.subscribe(serverSubscription(`${apiPrefix}>`, (message) => this.api.receive(message)));
    bus.subscribe(serverSubscription(`${ackPrefix}>`, (message) => this.receiveAck(message)));
    for (const stream of this.streams.values()) this.listen(stream);
    for (const stream of this.streams.values()) stream.resume();
  }

  stop(): void {
    this.bus = undefined;
    this.streamSubscriptions.clear();
    this.readers.clear();
    for (const stream of this.streams.values()) stream.suspend();
  }

  /** Each stream with its consumers, for the monitoring pages. */
  describe(): object[] {
    return [...this.streams.values()].map((stream) => ({
      name: stream.name,
      ...stream.info(),
      consumer_detail: [...stream.consumers.values()].map(({ info }) => info),
    }));
  }

  /** Deletes all data. Call it only while stopped. */
  clear(): void {
    this.streams.clear();
  }

  private makeStream(config: StreamConfig): Stream {
    const stream: Stream = new Stream(config, {
      clock: this.parts.clock,
      newId: randomId,
      hasListener: (subject) => this.bus?.hasListener(subject) ?? false,
      deliver: (delivery) => this.deliver(delivery),
      send: (subject, headers) => this.send(subject, headers),
      advise: (kind, details) => this.advise(kind, stream, details),
      findStream: (name) => this.streams.get(name),
      copyAll: () => this.copyAll(),
      onStored: (message, publisher) => this.emitStored(message, publisher),
      onAcked: (consumer, message) => this.emitAcked(consumer, message),
    });
    this.streams.set(config.name, stream);
    this.listen(stream);
    stream.copy();
    const { events } = this.parts;
    if (events.hasListeners) events.emit({ type: 'channelCreated', channel: config.name });
    return stream;
  }

  private updateStream(stream: Stream, config: StreamConfig): void {
    stream.update(config);
    this.unlisten(stream);
    this.listen(stream);
  }

  private removeStream(stream: Stream): void {
    this.unlisten(stream);
    this.streams.delete(stream.name);
    stream.end();
    const { events } = this.parts;
    if (events.hasListeners) events.emit({ type: 'channelDeleted', channel: stream.name });
  }

  private listen(stream: Stream): void {
    const subscriptions = (stream.config.subjects ?? []).map((subject) =>
      serverSubscription(subject, (message) => this.receive(stream, message)),
    );
    this.streamSubscriptions.set(stream, subscriptions);
    for (const subscription of subscriptions) this.bus?.subscribe(subscription);
  }

  private unlisten(stream: Stream): void {
    for (const subscription of this.streamSubscriptions.get(stream) ?? []) this.bus?.unsubscribe(subscription);
    this.streamSubscriptions.delete(stream);
  }

  /** Handles a publish. */
  private receive(stream: Stream, { subject, reply, payload, headerBytes, sender }: BusMessage): void {
    // The payload is a view into the network buffer.
    const bytes = Buffer.from(payload);
    const publisher = sender?.clientName ?? '';
    const incoming = { subject, headers: bytes.subarray(0, headerBytes), data: bytes.subarray(headerBytes), publisher };
    this.pass('publish', publisher, subject, 0, () => {
      const pubAck = this.createPubAck(() => stream.publish(incoming), stream.name);
      if (reply !== undefined && stream.config.no_ack !== true)
        this.pass('publishAck', publisher, subject, 0, () => this.send(reply, noHeaders, Buffer.from(pubAck)));
      stream.notify();
    });
  }

  /** Clients compare the ack byte by byte, so its whitespace matches the real server's. */
  private createPubAck(take: () => ReturnType<Stream['publish']>, stream: string): string {
    try {
      const rejection = this.parts.faults.storeRefusal;
      if (rejection !== undefined) throw new RequestError(503, 10_077, rejection);
      const { sequence, isDuplicate } = take();
      return `{"stream":"${stream}","seq":${sequence}${isDuplicate ? ',"duplicate": true' : ''}}`;
    } catch (error) {
      if (!(error instanceof RequestError)) throw error;
      return JSON.stringify({ error: error.apiError, stream, seq: 0 });
    }
  }

  private copyAll(): void {
    if (this.isCopying) return;
    this.isCopying = true;
    try {
      while ([...this.streams.values()].filter((stream) => stream.copy()).length > 0);
    } finally {
      this.isCopying = false;
    }
  }

  /** `$JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<consumer sequence>.<ns>.<pending>` */
  private receiveAck({ subject, reply, payload, headerBytes, sender }: BusMessage): void {
    const [stream = '', name = '', , sequence, consumerSequence] = subject.slice(ackPrefix.length).split('.');
    const consumer = this.streams.get(stream)?.consumers.get(name);
    if (consumer === undefined) return;
    const text = Buffer.from(payload).toString('utf8', headerBytes);
    const position = { sequence: Number(sequence), consumerSequence: Number(consumerSequence) };
    const channel = this.streams.get(stream)?.get(position.sequence)?.subject ?? '';
    this.pass('ack', sender?.clientName ?? '', channel, position.sequence, () =>
      consumer.handleAck(position, text, reply),
    );
  }

  private deliver({ consumer, inbox, reply, message, headers, data, deliveries }: Delivery): void {
    const { subject, sequence } = message;
    const clientId = this.bus?.listenerTo(inbox)?.clientName ?? '';
    const { events } = this.parts;
    if (events.hasListeners) {
      const info = describeSubscription(consumer, subject, clientId);
      if (!this.readers.has(inbox)) events.emit({ type: 'subscribed', resumed: false, ...info });
      this.readers.add(inbox);
      events.emit({ type: 'delivered', sequence, redeliveryCount: deliveries - 1, ...info });
    }
    const payload = headers.length === 0 ? data : Buffer.concat([headers, data]);
    this.pass('message', clientId, subject, sequence, () => {
      this.bus?.publish({ subject, reply, payload, headerBytes: headers.length }, undefined, inbox);
    });
  }

  private send(subject: string, headers: HeaderBlock, data: Buffer = noHeaders): void {
    if (subject === '') return;
    const payload = headers.length === 0 ? data : Buffer.concat([headers, data]);
    this.bus?.publish({ subject, reply: undefined, payload, headerBytes: headers.length });
  }

  private advise(kind: string, { name: stream }: Stream, details: object): void {
    const { consumer = '' } = details as { readonly consumer?: string };
    const timestamp = new Date(this.parts.clock.nowMs()).toISOString();
    const advisory = { type: `io.nats.jetstream.advisory.v1.${kind.toLowerCase()}`, id: randomId(), timestamp };
    const subject = `$JS.EVENT.ADVISORY.CONSUMER.${kind}.${stream}.${consumer}`;
    this.send(subject, noHeaders, Buffer.from(JSON.stringify({ ...advisory, stream, ...details })));
  }

  /** Forwards a message, subject to injected faults. */
  private pass(point: FaultPoint, clientId: string, channel: string, sequence: number, pass: () => void): void {
    const { faults } = this.parts;
    if (faults.isEmpty) pass();
    else faults.apply({ point, clientId, channel, sequence }, pass);
  }

  private emitStored({ subject, sequence, headers, data }: StoredMessage, clientId: string): void {
    const { events } = this.parts;
    if (!events.hasListeners) return;
    const reply = getHeader(headers, eventHeaders) ?? '';
    events.emit({ type: 'published', channel: subject, clientId, sequence, data, reply });
  }

  private emitAcked(consumer: Consumer, { subject, sequence }: StoredMessage): void {
    const { events } = this.parts;
    if (!events.hasListeners || consumer.config.ack_policy === 'flow_control') return;
    const clientId = consumer.config.metadata?.[metadataKeys.client] ?? '';
    events.emit({ type: 'acked', sequence, ...describeSubscription(consumer, subject, clientId) });
  }
}

function serverSubscription(subject: string, deliver: (message: BusMessage) => void): BusSubscription {
  return { subject, queue: undefined, owner: undefined, deliver };
}

function describeSubscription({ name, config }: Consumer, channel: string, clientId: string): BrokerSubscriptionInfo {
  const { [metadataKeys.group]: group = '', [metadataKeys.durable]: durable = '' } = config.metadata ?? {};
  const isOurs = config.metadata?.[metadataKeys.client] !== undefined;
  const queueGroup = durable === '' ? group : `${durable}:${group}`;
  return {
    channel,
    clientId,
    subscriptionId: 0,
    queueGroup: group === '' ? '' : queueGroup,
    durableName: isOurs ? (group === '' ? durable : '') : name,
  };
}
