import { describe, expect, it } from 'vitest';
import { readTable, runCommonFeatures, runOptionalFeatures, startSystem } from './fixture.js';

describe.each(['local', 'remote'] as const)('with a %s JetStream domain', (location) => {
  it('a service and the commands need no other permissions', async () => {
    const commands = readTable('Permissions for commands');
    const users = { shop: readTable('Permissions of every service'), reader: commands.slice(0, 3), operator: commands };
    const system = await startSystem('jetstream', users, location);
    await runCommonFeatures(system, 'reader', 'operator');
    await system.run('operator', 'forget shop --yes');
    expect(system.listViolations()).toEqual([]);
  });

  it('the optional features and their commands need no other permissions', async () => {
    const shop = [...readTable('Permissions of every service'), ...readTable('Permissions for features')];
    const system = await startSystem('jetstream', { shop, operator: readTable('Permissions for commands') }, location);
    await runOptionalFeatures(system);
    expect(system.listViolations()).toEqual([]);
  });
});
