import { findKnownError, natsErrors } from '../shared/nats-errors.js';
import type { KnownError, ErrorKind } from '../shared/nats-errors.js';

/** The requests of a client; `close` is that of a subscription or of the session. */
export type StanRequest = 'connect' | 'subscribe' | 'publish' | 'close' | 'ping';

/**
 * Beside what every server's answers mean, `session`: the server does not know this client, so the request is made again
 * in a new session. `gone`: what should be closed is not there.
 */
export type StanErrorKind = ErrorKind | 'session' | 'gone';

/** A text of the server, and what it means for each request that can get it. */
export interface StanServerError extends Omit<KnownError, 'kind'> {
  readonly kind: { readonly [Request in StanRequest]?: StanErrorKind };
}

const alwaysTransient = { connect: 'passes', subscribe: 'passes', publish: 'passes', close: 'passes' } as const;
const failOver = 'a server has lost its leadership, and the next leader answers';
const store = 'check the log of the server, and its store';
const report = 'report it: the client sent what the server cannot read';
const invalidOption = 'correct the option';

/**
 * Everything that a STAN server answers to a request, but for what its disk or its database says. None of those that pass
 * proves that an event is not stored [STAN-FO-8].
 * Source: nats-streaming-server 0.25.6 server/server.go, stores/; hashicorp/raft 1.6.0 api.go.
 */
export const stanErrors: readonly StanServerError[] = [
  {
    text: 'stan: clientID already registered',
    kind: { connect: 'passes' },
    advice: 'give each process a clientId of its own',
  },
  { text: 'stan: invalid clientID', kind: { connect: 'final' }, advice: invalidOption },
  { text: 'stan: invalid connection request', kind: { connect: 'final' }, advice: report },

  {
    text: 'stan: unknown clientID',
    kind: { subscribe: 'session', close: 'gone' },
    advice: 'wait for the new session',
  },
  {
    // The only other reason would be an event without a subject or a guid.
    text: 'stan: invalid publish request',
    kind: { publish: 'session' },
    advice: 'wait for the new session',
  },
  {
    text: 'client has been replaced or is no longer registered',
    kind: { ping: 'session' },
    advice: 'give each process a clientId of its own',
  },

  {
    // With partitioning: the server has not heard of the session yet.
    text: 'stan: invalid subscription request',
    kind: { subscribe: 'passes' },
    advice: 'the server has not registered the client yet',
  },
  {
    text: 'stan: duplicate durable registration',
    kind: { subscribe: 'passes' },
    advice: 'the server still holds the durable for an earlier session',
  },
  { text: 'stan: clientID missing', kind: { subscribe: 'final' }, advice: report },
  { text: 'stan: invalid ack wait time', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: invalid MaxInflight', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: invalid start position', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: invalid subject', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: durable name of a durable queue subscriber', kind: { subscribe: 'final' }, advice: invalidOption },
  {
    text: 'too many subscriptions per channel',
    kind: { subscribe: 'setup' },
    advice: 'raise max_subscriptions of the server (-msu)',
  },
  {
    text: 'too many channels',
    kind: { subscribe: 'setup', publish: 'setup' },
    advice: 'raise max_channels of the server (-mc), or have it delete idle channels (-mi)',
  },
  {
    text: 'rejecting channel',
    kind: { subscribe: 'final', publish: 'final' },
    advice: 'write the subject as in the channel that exists: two that differ in case alone are refused',
  },
  {
    text: 'stan: channel is being deleted',
    kind: { subscribe: 'passes', publish: 'passes' },
    advice: 'the server makes the channel again',
  },

  { text: 'stan: unknown channel', kind: { close: 'gone' }, advice: '' },
  { text: 'stan: invalid subscription', kind: { close: 'gone' }, advice: '' },
  { text: 'stan: invalid unsubscribe request', kind: { close: 'final' }, advice: report },
  { text: 'stan: invalid close request', kind: { close: 'final' }, advice: report },

  { text: 'node is not the leader', kind: alwaysTransient, advice: failOver },
  { text: 'leadership transfer in progress', kind: alwaysTransient, advice: failOver },
  { text: 'leadership lost while committing log', kind: alwaysTransient, advice: failOver },
  { text: 'snapshot restored while committing log', kind: alwaysTransient, advice: failOver },
  { text: 'raft is already shutdown', kind: alwaysTransient, advice: failOver },
  { text: 'timed out enqueuing operation', kind: alwaysTransient, advice: failOver },

  // A server that is ending, or whose database is away.
  { text: 'unable to create file', kind: alwaysTransient, advice: store },
  { text: 'unable to open file', kind: alwaysTransient, advice: store },
  { text: 'sql: error executing', kind: alwaysTransient, advice: store },
];

/** What an answer means for a request. An unknown text comes from the server's disk, which an operator has to mend. */
export function classifyStanError(request: StanRequest, text: string): StanErrorKind {
  return findKnownError(stanErrors, text)?.kind[request] ?? 'setup';
}

/** What the user can do about a refusal. */
export function getAdvice(text: string): string {
  return (findKnownError(stanErrors, text) ?? findKnownError(natsErrors, text))?.advice ?? store;
}
