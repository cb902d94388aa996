import { asError } from '../../base/errors.js';
import type { Clock } from '../../clock/clock.js';
import type { EventFeed } from '../../events/broker-events.js';
import type { BusMessage } from '../../nats/bus.js';
import { fitsProtocolLine } from '../../nats/subject.js';
import { isChannelName } from '../../options/channel-limits.js';
import type { BrokerLogger } from '../../options/stan-broker.options.js';
import { decodeSubscriptionRequest, decodeUnsubscribeRequest, tryDecode } from '../../protocol/decode.js';
import type { StanEncoder } from '../../protocol/encode.js';
import { startPositions } from '../../protocol/messages.js';
import type { SubscriptionRequest } from '../../protocol/messages.js';
import { Refusal, stanErrorTexts } from '../../protocol/stan-error-texts.js';
import { newInbox } from '../../base/strings.js';
import type { MessageLog } from '../../store/store.js';
import type { Channel } from '../state/channel.js';
import type { ChannelRegistry } from '../state/channel-registry.js';
import type { ClientRegistry } from '../state/client-registry.js';
import { createDurableKey } from '../state/subscription.js';
import type { Subscription, SubscriptionSettings } from '../state/subscription.js';
import type { Acknowledging } from './acknowledging.js';
import type { Dispatch } from './dispatch.js';
import type { Outlet } from './outlet.js';
import type { Removal } from './removal.js';
import { describeSubscription } from './describe-subscription.js';
import type { FlushGate } from './flush-gate.js';

export interface SubscribingDeps {
  readonly channels: ChannelRegistry;
  readonly clients: ClientRegistry;
  readonly dispatch: Dispatch;
  readonly acknowledging: Acknowledging;
  readonly removal: Removal;
  readonly outlet: Outlet;
  readonly flushGate: FlushGate;
  readonly encoder: StanEncoder;
  readonly clock: Clock;
  readonly events: EventFeed;
  readonly logger: BrokerLogger;
}

/** Creates, resumes, closes and removes subscriptions. */
export class Subscribing {
  constructor(private readonly deps: SubscribingDeps) {}

  receiveSubscribe(message: BusMessage): void {
    const reply = message.reply ?? '';
    const request = tryDecode(decodeSubscriptionRequest, message.payload);
    if (request === undefined || (request.inbox !== '' && !fitsProtocolLine(request.inbox))) {
      this.reject(reply, request, stanErrorTexts.invalidSubscriptionRequest);
      return;
    }
    const fault = this.validate(request);
    if (fault !== undefined) {
      this.reject(reply, request, fault);
      return;
    }
    let channel: Channel | undefined;
    try {
      channel = this.deps.channels.getOrCreate(request.subject);
      channel.stopWatchingInactivity();
      this.subscribe(channel, request, reply);
    } catch (error) {
      channel?.watchInactivity();
      this.reject(reply, request, asError(error).message);
    }
  }

  /** Checks in the real server's order, so that a request with several errors gets the same one. */
  private validate(request: SubscriptionRequest): string | undefined {
    if (request.clientId === '') return stanErrorTexts.missingClient;
    if (request.ackWaitSecs <= 0) return stanErrorTexts.invalidAckWait;
    if (request.maxInFlight <= 0) return stanErrorTexts.invalidMaxInFlight;
    if (request.startPosition < startPositions.newOnly || request.startPosition > startPositions.first) {
      return stanErrorTexts.invalidStart;
    }
    if (!isChannelName(request.subject)) return stanErrorTexts.invalidSubject;
    if (!this.deps.clients.has(request.clientId)) return stanErrorTexts.unknownClient;
    return undefined;
  }

  /** @throws Refusal */
  private subscribe(channel: Channel, request: SubscriptionRequest, reply: string): void {
    const isQueue = request.queueGroup !== '';
    if (isQueue && request.durableName.includes(':')) throw new Refusal(stanErrorTexts.invalidDurableName);
    const known = isQueue ? wakeGroup(channel, request) : this.offlineDurable(channel, request);
    if (known !== undefined) this.resume(channel, known, request);
    const subscription = known ?? this.create(channel, request);
    this.deps.clients.addSubscription(request.clientId, subscription);
    this.deps.acknowledging.listen(channel, subscription);
    this.deps.flushGate.afterFlush((failure) => {
      if (failure !== undefined) this.reject(reply, request, failure.message);
      else this.begin(channel, subscription, reply, known !== undefined);
    });
  }

  private offlineDurable(channel: Channel, request: SubscriptionRequest): Subscription | undefined {
    if (request.durableName === '') return undefined;
    const key = createDurableKey(request.clientId, channel.name, request.durableName);
    const durable = channel.subscriptions.durable(key);
    if (durable !== undefined && !durable.isOffline) throw new Refusal(stanErrorTexts.duplicateDurable);
    return durable;
  }

  private create(channel: Channel, request: SubscriptionRequest): Subscription {
    const { subscriptions, limits } = channel;
    if (limits.maxSubscriptions > 0 && subscriptions.count >= limits.maxSubscriptions) {
      throw new Refusal(stanErrorTexts.tooManySubscriptions);
    }
    const queueGroup = getGroupName(request);
    const joinsGroup = queueGroup !== '' && subscriptions.groups.has(queueGroup);
    return subscriptions.create({
      ...toSettings(request),
      queueGroup,
      durableName: queueGroup === '' ? request.durableName : '',
      lastSent: joinsGroup ? 0 : lastSentAtStart(channel.messages, request, this.deps.clock),
      isDurable: request.durableName !== '',
    });
  }

  /** [STAN-DUR-4] Resumes a durable at its position, with new inboxes and settings; the start position is ignored. */
  private resume(channel: Channel, subscription: Subscription, request: SubscriptionRequest): void {
    subscription.resume(toSettings(request));
    if (subscription.pendingCount > 0) {
      this.deps.dispatch.setAckTimer(channel, subscription, subscription.ackWaitMs);
    }
    channel.subscriptions.resume(subscription);
  }

  /** [STAN-SUB-6] Sends the response before any message. */
  private begin(channel: Channel, subscription: Subscription, reply: string, resumed: boolean): void {
    const { events, encoder, outlet, dispatch } = this.deps;
    const { clientId } = subscription;
    if (events.hasListeners) events.emit({ type: 'subscribed', resumed, ...describeSubscription(subscription) });
    const payload = encoder.subscriptionResponse(subscription.ackInbox, '');
    outlet.send({ point: 'subscribeResponse', clientId, channel: channel.name, sequence: 0 }, reply, payload);
    subscription.start();
    if (subscription.isDurable) dispatch.redeliverAll(channel, subscription);
    dispatch.sendAvailable(channel, subscription);
  }

  private reject(reply: string, request: SubscriptionRequest | undefined, error: string): void {
    const clientId = request?.clientId ?? '';
    const channel = request?.subject ?? '';
    this.deps.logger.error(`[client ${clientId}] subscription to "${channel}" refused: ${error}`);
    if (this.deps.events.hasListeners) this.deps.events.emit({ type: 'subscribeRefused', channel, clientId, error });
    const payload = this.deps.encoder.subscriptionResponse('', error);
    this.deps.outlet.send({ point: 'subscribeResponse', clientId, channel, sequence: 0 }, reply, payload);
  }

  receiveUnsubscribe(message: BusMessage): void {
    this.end(message, true);
  }

  receiveSubClose(message: BusMessage): void {
    this.end(message, false);
  }

  private end(message: BusMessage, unsubscribe: boolean): void {
    const respond = (error: string, clientId = '', channel = ''): void => {
      const payload = this.deps.encoder.subscriptionResponse('', error);
      const target = { point: 'unsubscribeResponse', clientId, channel, sequence: 0 } as const;
      this.deps.outlet.send(target, message.reply ?? '', payload);
    };
    const request = tryDecode(decodeUnsubscribeRequest, message.payload);
    if (request === undefined) {
      respond(stanErrorTexts.invalidUnsubscribeRequest);
      return;
    }
    const { clientId, subject } = request;
    const channel = this.deps.channels.get(subject);
    if (channel === undefined) {
      respond(stanErrorTexts.unknownChannel, clientId, subject);
      return;
    }
    const subscription = channel.subscriptions.find(request.inbox);
    if (subscription === undefined) {
      respond(stanErrorTexts.invalidSubscription, clientId, subject);
      return;
    }
    if (!this.deps.clients.removeSubscription(clientId, subscription)) {
      respond(stanErrorTexts.unknownClient, clientId, subject);
      return;
    }
    this.deps.removal.remove(subscription, unsubscribe);
    if (this.deps.events.hasListeners) {
      const type = unsubscribe ? 'unsubscribed' : 'subscriptionClosed';
      this.deps.events.emit({ type, ...describeSubscription(subscription) });
    }
    this.deps.flushGate.afterFlush((failure) => respond(failure?.message ?? '', clientId, subject));
  }
}

function getGroupName(request: SubscriptionRequest): string {
  const { queueGroup, durableName } = request;
  return queueGroup === '' || durableName === '' ? queueGroup : `${durableName}:${queueGroup}`;
}

/** [STAN-QUEUE-4] */
function wakeGroup(channel: Channel, request: SubscriptionRequest): Subscription | undefined {
  return channel.subscriptions.groups.get(getGroupName(request))?.wake();
}

function toSettings({ clientId, inbox, maxInFlight, ackWaitSecs }: SubscriptionRequest): SubscriptionSettings {
  return { clientId, inbox, ackInbox: newInbox(), maxInFlight, ackWaitSecs };
}

type SequencedLog = Pick<MessageLog, 'firstSequence' | 'lastSequence' | 'timestampOf'>;

/** The sequence after which a new subscription begins. */
function lastSentAtStart(
  log: SequencedLog,
  request: Pick<SubscriptionRequest, 'startPosition' | 'startSequence' | 'startTimeDeltaNs'>,
  clock: Clock,
): number {
  const { firstSequence, lastSequence } = log;
  switch (request.startPosition) {
    case startPositions.lastReceived:
      return Math.max(lastSequence - 1, 0);
    case startPositions.timeDelta:
      return Math.max(sequenceAtOrAfter(log, clock.nowNs() - request.startTimeDeltaNs) - 1, 0);
    case startPositions.sequence:
      if (request.startSequence < firstSequence) return firstSequence - 1;
      if (request.startSequence > lastSequence) return lastSequence;
      return Math.max(request.startSequence - 1, 0);
    case startPositions.first:
      return Math.max(firstSequence - 1, 0);
    default:
      return lastSequence;
  }
}

/** The first message that is not older than `timestampNs`; one past the last if all are; 0 for an unused log. */
function sequenceAtOrAfter(log: SequencedLog, timestampNs: bigint): number {
  if (log.firstSequence === 0) return 0;
  let low = log.firstSequence;
  let high = log.lastSequence + 1;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const found = log.timestampOf(middle);
    if (found !== undefined && found >= timestampNs) high = middle;
    else low = middle + 1;
  }
  return low;
}
