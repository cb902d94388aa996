import { types } from 'node:util';

import { Publisher } from '../../core/publishing/publisher.js';
import type { NestModules } from '../patches/registration.js';

/** The publishers of the clients that are providers of an app. It runs none of the app's getters or proxies. */
export function findPublishers(modules: NestModules | undefined): Publisher[] {
  return [...(modules?.values() ?? [])]
    .flatMap(({ providers }) => [...providers.values()])
    .flatMap(({ instance }) => {
      if (typeof instance !== 'object' || instance === null || types.isProxy(instance)) return [];
      const publisher: unknown = Object.getOwnPropertyDescriptor(instance, 'publisher')?.value;
      return !types.isProxy(publisher) && publisher instanceof Publisher ? [publisher] : [];
    });
}
