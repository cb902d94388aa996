import type { EventFeed } from '../../events/broker-events.js';
import type { BusMessage } from '../../nats/bus.js';
import { fitsProtocolLine } from '../../nats/subject.js';
import type { BrokerLogger } from '../../options/stan-broker.options.js';
import { decodeCloseRequest, decodeConnectRequest, decodePing, tryDecode } from '../../protocol/decode.js';
import type { StanEncoder } from '../../protocol/encode.js';
import type { ConnectRequest } from '../../protocol/messages.js';
import type { ServerSubjects } from '../../protocol/server-subjects.js';
import { stanErrorTexts } from '../../protocol/stan-error-texts.js';
import type { Client } from '../state/client.js';
import type { ClientRegistry } from '../state/client-registry.js';
import type { Heartbeats } from './heartbeats.js';
import type { Outlet } from './outlet.js';
import type { Removal } from './removal.js';
import type { Requester } from './requester.js';
import type { FlushGate } from './flush-gate.js';

/** How long a client has to prove that its id is in use. Source: server.go defaultCheckDupCIDTimeout. */
const duplicateProbeMs = 500;

export interface ConnectingDeps {
  readonly subjects: ServerSubjects;
  readonly clients: ClientRegistry;
  readonly heartbeats: Heartbeats;
  readonly requester: Requester;
  readonly removal: Removal;
  readonly outlet: Outlet;
  readonly flushGate: FlushGate;
  readonly encoder: StanEncoder;
  readonly events: EventFeed;
  readonly logger: BrokerLogger;
}

/** Registers clients and closes them. */
export class Connecting {
  private readonly probing = new Set<string>();

  constructor(private readonly deps: ConnectingDeps) {}

  receiveConnect(message: BusMessage): void {
    const reply = message.reply ?? '';
    const request = tryDecode(decodeConnectRequest, message.payload);
    if (request === undefined || !fitsProtocolLine(request.heartbeatInbox)) {
      this.reject(reply, request?.clientId ?? '', stanErrorTexts.invalidConnectRequest);
      return;
    }
    const { clientId } = request;
    if (!/^[a-zA-Z0-9_-]+$/.test(clientId)) {
      this.reject(reply, clientId, stanErrorTexts.invalidClientId);
      return;
    }
    const known = this.deps.clients.get(clientId);
    if (known === undefined) {
      this.register(request, reply, false);
      return;
    }
    // [STAN-CONN-3]
    if (this.probing.has(clientId)) {
      this.reject(reply, clientId, stanErrorTexts.invalidClient);
      return;
    }
    this.probe(known, request, reply);
  }

  /** [STAN-CONN-2] The id is in use, either by a live client or by one that died without closing. */
  private probe(known: Client, request: ConnectRequest, reply: string): void {
    const { clientId } = request;
    this.probing.add(clientId);
    const target = { point: 'heartbeat', clientId, channel: '', sequence: 0 } as const;
    this.deps.requester.request(target, known.record.heartbeatInbox, duplicateProbeMs, (replied) => {
      this.probing.delete(clientId);
      if (replied) this.reject(reply, clientId, stanErrorTexts.invalidClient);
      else this.register(request, reply, true);
    });
  }

  private register(request: ConnectRequest, reply: string, replaced: boolean): void {
    const { clientId } = request;
    const old = this.deps.clients.get(clientId);
    if (old !== undefined) this.close(old, 'replaced');
    const client = this.deps.clients.register({
      clientId,
      heartbeatInbox: request.heartbeatInbox,
      connectionId: request.connectionId,
      protocol: request.protocol,
      pingIntervalSecs: request.pingIntervalSecs,
      pingMaxOut: request.pingMaxOut,
    });
    this.deps.logger.debug(`[client ${clientId}] ${replaced ? 'replaced an old client' : 'connected'}`);
    this.deps.flushGate.afterFlush((failure) => {
      if (failure !== undefined) {
        this.reject(reply, clientId, failure.message);
        return;
      }
      if (this.deps.events.hasListeners) this.deps.events.emit({ type: 'clientConnected', clientId, replaced });
      if (client.isRegistered) this.deps.heartbeats.start(client);
      this.accept(request, reply);
    });
  }

  private accept(request: ConnectRequest, reply: string): void {
    const { subjects } = this.deps;
    const sendsPings = request.protocol >= 1;
    const payload = this.deps.encoder.connectResponse({
      pubPrefix: subjects.publish,
      subRequests: subjects.subscribe,
      unsubRequests: subjects.unsubscribe,
      closeRequests: subjects.close,
      subCloseRequests: subjects.subClose,
      pingRequests: sendsPings ? subjects.pings : '',
      pingIntervalSecs: sendsPings ? request.pingIntervalSecs : 0,
      pingMaxOut: sendsPings ? request.pingMaxOut : 0,
      protocol: 1,
    });
    const { clientId } = request;
    this.deps.outlet.send({ point: 'connectResponse', clientId, channel: '', sequence: 0 }, reply, payload);
  }

  private reject(reply: string, clientId: string, error: string): void {
    this.deps.logger.error(`[client ${clientId}] connect refused: ${error}`);
    if (this.deps.events.hasListeners) this.deps.events.emit({ type: 'clientRefused', clientId, error });
    const payload = this.deps.encoder.connectError(error);
    this.deps.outlet.send({ point: 'connectResponse', clientId, channel: '', sequence: 0 }, reply, payload);
  }

  receiveClose(message: BusMessage): void {
    const reply = message.reply ?? '';
    const clientId = tryDecode(decodeCloseRequest, message.payload);
    if (clientId === undefined) {
      this.replyToClose(reply, '', stanErrorTexts.invalidCloseRequest);
      return;
    }
    const client = this.deps.clients.get(clientId);
    if (client === undefined) {
      this.replyToClose(reply, clientId, stanErrorTexts.unknownClient);
      return;
    }
    this.close(client, 'request');
    this.deps.flushGate.afterFlush((failure) => this.replyToClose(reply, clientId, failure?.message ?? ''));
  }

  private replyToClose(reply: string, clientId: string, error: string): void {
    const payload = this.deps.encoder.errorResponse(error);
    this.deps.outlet.send({ point: 'closeResponse', clientId, channel: '', sequence: 0 }, reply, payload);
  }

  /** [STAN-CONN-5] Unregisters a client and closes its subscriptions; durables stay, offline. */
  close(client: Client, reason: 'request' | 'heartbeat' | 'replaced' | 'fault'): void {
    const clientId = client.id;
    // Before its subscriptions, so that the same id can come back at once with its durables.
    this.deps.clients.unregister(client);
    for (const subscription of client.subscriptions) this.deps.removal.remove(subscription, false);
    this.deps.logger.debug(`[client ${clientId}] closed: ${reason}`);
    if (this.deps.events.hasListeners) this.deps.events.emit({ type: 'clientClosed', clientId, reason });
  }

  receivePing(message: BusMessage): void {
    if (message.payload.length === 0) return;
    const connectionId = tryDecode(decodePing, message.payload);
    if (connectionId === undefined) return;
    const client = this.deps.clients.getByConnection(connectionId);
    if (client !== undefined) this.deps.heartbeats.checkNow(client);
    const payload = this.deps.encoder.errorResponse(client !== undefined ? '' : stanErrorTexts.replacedClient);
    const clientId = client?.id ?? '';
    this.deps.outlet.send({ point: 'pingResponse', clientId, channel: '', sequence: 0 }, message.reply ?? '', payload);
  }
}
