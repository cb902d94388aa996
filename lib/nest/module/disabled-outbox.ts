import type { ModulesContainer } from '@nestjs/core';

import { listed } from '../../core/errors/describe.js';
import { StanOutbox } from '../stan-outbox.js';

/**
 * Returns a warning if classes inject an outbox that is switched off. Factories are left out: health and metrics take the
 * outbox whether or not it is on.
 */
export function checkDisabledOutbox(outbox: unknown, modules: ModulesContainer): string | undefined {
  if (!(outbox instanceof StanOutbox) || outbox.isEnabled) return undefined;
  const names = [...modules.values()]
    .flatMap(({ controllers, providers, injectables }) => [
      ...controllers.values(),
      ...providers.values(),
      ...injectables.values(),
    ])
    .flatMap(({ metatype }) => (typeof metatype === 'function' && injectsOutbox(metatype) ? metatype.name : []));
  if (names.length === 0) return undefined;
  return (
    `StanOutbox is injected into ${listed(names)}, but the outbox is off, so every add() will fail: set outbox: true and ` +
    'store in StanModule.forRoot()'
  );
}

function injectsOutbox(type: object): boolean {
  const read = <Item>(key: string): Item[] => (Reflect.getMetadata(key, type) as Item[] | undefined) ?? [];
  const tokens = [...read('design:paramtypes')];
  for (const { index, param } of read<{ index: number; param: unknown }>('self:paramtypes')) tokens[index] = param;
  const properties = read<{ type: unknown }>('self:properties_metadata');
  return tokens.includes(StanOutbox) || properties.some((property) => property.type === StanOutbox);
}
