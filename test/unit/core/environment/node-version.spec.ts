import { Logger } from '@nestjs/common';
import { ClientStan, ServerStan } from 'nestjs-stan';
import { expect, it, vi } from 'vitest';
import { warnOfOldNode } from '../../../../lib/core/environment/node-version.js';
import pkg from '../../../../package.json' with { type: 'json' };
import { cleanUpAfterTest } from '../../../support/cleanup.js';

const oldest = pkg.engines.node.replace('>=', '');

function useNode(value: string): void {
  const real = process.versions.node;
  Object.defineProperty(process.versions, 'node', { value });
  cleanUpAfterTest(() => Object.defineProperty(process.versions, 'node', { value: real }));
}

it.each([
  ['20.20.2', ServerStan],
  ['25.9.0', ClientStan],
])('one warning names Node %s and the oldest supported version', async (version, Transport) => {
  useNode(version);
  const warn = vi.spyOn(Logger.prototype, 'warn').mockReturnValue();
  cleanUpAfterTest(() => warn.mockRestore());
  for (const clientId of ['first', 'second']) await new Transport({ clusterId: 'shop', clientId }).close();
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringMatching(`${oldest.replace(/\.0\.0$/, '')} .*${version}`));
});

it.each([oldest, '28.0.0'])('Node %s causes no warning', (version) => {
  useNode(version);
  const warn = vi.fn();
  warnOfOldNode(warn);
  expect(warn).not.toHaveBeenCalled();
});
