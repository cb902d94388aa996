/* Programs can still augment, extend and implement the former names of renamed types. */
/* eslint-disable @typescript-eslint/no-deprecated -- these names are under test */
import type {
  CountingEvent,
  HandleAbout,
  HandlerConflictFacts,
  IncompatibleDependencyFacts,
  ParkingEvent,
  PublishAbout,
  PublishTimeoutFacts,
  StanTelemetry,
} from 'nestjs-stan';
import { HandlerConflictError, IncompatibleDependencyError, PublishTimeoutError } from 'nestjs-stan';
import type { BrokerEvent, SubscriptionFacts } from 'nestjs-stan/broker';

declare module 'nestjs-stan' {
  interface HandleAbout {
    tenant?: string;
  }
  interface PublishAbout {
    tenant?: string;
  }
}

export const telemetry: StanTelemetry = {
  publish(attributes, headers, run) {
    headers.set('tenant', attributes.tenant ?? '');
    return run();
  },
  handle(attributes, headers, run) {
    attributes.tenant = headers.get('tenant') ?? '';
    return run();
  },
};

export const getLabel = ({ tenant, subject }: HandleAbout | PublishAbout): string => tenant ?? subject;

class Timeout implements PublishTimeoutFacts {
  readonly subject = 'ticket:created';
  readonly timeoutMs = 1_000;
  readonly attempts = 1;
  readonly mayBeStored = true;
}

interface Conflict extends HandlerConflictFacts {
  readonly team: string;
}

export function createErrors(conflict: Conflict, dependency: IncompatibleDependencyFacts): Error[] {
  return [
    new PublishTimeoutError(new Timeout()),
    new HandlerConflictError(conflict),
    new IncompatibleDependencyError(dependency),
  ];
}

export const toCountingEvent = (event: ParkingEvent): CountingEvent => event;
export const toSubscription = (event: Extract<BrokerEvent, { type: 'acked' }>): SubscriptionFacts => event;
