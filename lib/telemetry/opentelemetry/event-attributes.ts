import type { Attributes } from '@opentelemetry/api';

import { describeError, isError } from '../../core/errors/describe.js';
import { StanError } from '../../core/errors/base.js';
import type { HandleAttributes, PublishAttributes, RequestAttributes } from '../../core/options/server-and-client.js';

/** The low-cardinality attributes that the spans and metrics of a publish share. */
export function publishAttributes(
  { messagingSystem, serverAddress, serverPort }: PublishAttributes,
  subject: string,
): Attributes {
  return {
    'messaging.system': messagingSystem,
    'messaging.operation.name': 'publish',
    'messaging.operation.type': 'send',
    'messaging.destination.name': subject,
    ...serverAttributes(serverAddress, serverPort),
  };
}

/** The low-cardinality attributes that the spans and metrics of a handler run share. */
export function handleAttributes(info: HandleAttributes): Attributes {
  const { subject, pattern, queueGroup, durableName, messagingSystem, serverAddress, serverPort } = info;
  return {
    'messaging.system': messagingSystem,
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    ...(pattern === undefined
      ? { 'messaging.destination.name': subject }
      : { 'messaging.destination.template': pattern }),
    ...(queueGroup !== undefined && { 'messaging.consumer.group.name': queueGroup }),
    ...(durableName !== undefined && { 'messaging.destination.subscription.name': durableName }),
    ...serverAttributes(serverAddress, serverPort),
  };
}

/** Requests use core NATS, whichever broker stores the events. */
export function requestAttributes(request: RequestAttributes): Attributes {
  const { role, subject, pattern = subject, queueGroup, handler, clientId, serverAddress, serverPort } = request;
  const operation = role === 'client' ? 'send' : 'process';
  return {
    'messaging.system': 'nats',
    'messaging.operation.name': operation,
    'messaging.operation.type': operation,
    'messaging.destination.name': subject,
    ...(pattern !== subject && { 'messaging.destination.template': pattern }),
    ...(queueGroup !== undefined && { 'messaging.consumer.group.name': queueGroup }),
    ...(clientId !== undefined && { 'messaging.client.id': clientId }),
    ...(handler !== undefined && { 'code.function.name': handler }),
    ...serverAttributes(serverAddress, serverPort),
  };
}

/** `error.type`: the code of our own errors, else the error's name. */
export function errorType(error: unknown): string {
  if (error instanceof StanError) return error.code;
  return isError(error) ? describeError(error).name : '_OTHER';
}

function serverAttributes(address: string | undefined, port: number | undefined): Attributes {
  return {
    ...(address !== undefined && { 'server.address': address }),
    ...(port !== undefined && { 'server.port': port }),
  };
}
