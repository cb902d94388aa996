import { findKnownError, natsErrors } from '../shared/nats-errors.js';
import type { KnownError, ErrorKind } from '../shared/nats-errors.js';

/** The request types of a client; `close` covers subscriptions and the session. */
export type StanRequest = 'connect' | 'subscribe' | 'publish' | 'close' | 'ping';

/**
 * Adds two kinds to the common ones. `session`: the server does not know this client, so the request is repeated in a
 * new session. `gone`: the thing to close does not exist.
 */
export type StanErrorKind = ErrorKind | 'session' | 'gone';

/** An error text of the server, and its kind for each request that can receive it. */
export interface StanServerError extends Omit<KnownError, 'kind'> {
  readonly kind: { readonly [Request in StanRequest]?: StanErrorKind };
}

export const tooManySubscriptions = 'too many subscriptions per channel';

const alwaysTransient = {
  connect: 'transient',
  subscribe: 'transient',
  publish: 'transient',
  close: 'transient',
} as const;
const failOver = 'the cluster is electing a new leader';
const store = "check the server's log and its store";
const report = 'report this as a bug: the server cannot parse the request';
const invalidOption = 'correct the option';

/**
 * Every error that a STAN server returns, except those of its disk or database. After a transient error, an event may
 * still have been stored [STAN-FO-8].
 * Source: nats-streaming-server 0.25.6 server/server.go, stores/; hashicorp/raft 1.6.0 api.go.
 */
export const stanErrors: readonly StanServerError[] = [
  {
    text: 'stan: clientID already registered',
    kind: { connect: 'transient' },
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
    // With partitioning, this server may not know the session yet.
    text: 'stan: invalid subscription request',
    kind: { subscribe: 'transient' },
    advice: 'the server has not registered the client yet',
  },
  {
    text: 'stan: duplicate durable registration',
    kind: { subscribe: 'transient' },
    advice: 'the server still holds the durable for an earlier session',
  },
  { text: 'stan: clientID missing', kind: { subscribe: 'final' }, advice: report },
  { text: 'stan: invalid ack wait time', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: invalid MaxInflight', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: invalid start position', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: invalid subject', kind: { subscribe: 'final' }, advice: invalidOption },
  { text: 'stan: durable name of a durable queue subscriber', kind: { subscribe: 'final' }, advice: invalidOption },
  {
    text: tooManySubscriptions,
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
    advice: 'use the spelling of the existing channel: names that differ only in case are rejected',
  },
  {
    text: 'stan: channel is being deleted',
    kind: { subscribe: 'transient', publish: 'transient' },
    advice: 'the server will recreate the channel',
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

  // The server is shutting down, or its database is unavailable.
  { text: 'unable to create file', kind: alwaysTransient, advice: store },
  { text: 'unable to open file', kind: alwaysTransient, advice: store },
  { text: 'sql: error executing', kind: alwaysTransient, advice: store },
];

/** An unknown error comes from the server's store, which an operator has to fix. */
export function classifyStanError(request: StanRequest, text: string): StanErrorKind {
  return findKnownError(stanErrors, text)?.kind[request] ?? 'setup';
}

/** What the user can do about a server error. */
export function getAdvice(text: string): string {
  return (findKnownError(stanErrors, text) ?? findKnownError(natsErrors, text))?.advice ?? store;
}
