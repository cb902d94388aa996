// A healthy durable survives ordinary maintenance in a random order. With an older server, the upgrade installs the current
// one; otherwise it is one more restart. A Raft cluster is left out, since its elections lose acks [STAN-FO-4].
import { StanMonitoring } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { showWhenTestFails } from '../support/cleanup.js';
import { MaintainedService } from '../support/maintained-service.js';
import { Random } from '../support/random.js';
import { getSeeds } from '../support/scope.js';
import { startTopology } from '../support/topologies.js';
import { eventually, quietFor } from '../support/wait.js';

const subject = 'invoice';
const pingIntervalMs = 1_000;
const topologies = ['behind-nats', 'single', 'ft'] as const;

it.each(getSeeds().map((seed) => [topologies[seed % topologies.length]!, seed] as const))(
  'maintenance of STAN keeps the durable, its members, its events and its acks (%s, seed %i)',
  async (name, seed) => {
    const random = new Random(seed);
    const { clusterId, nodes, entrances, leader } = await startTopology(name);
    const readChannel = async () => {
      const monitoring = new StanMonitoring({ url: (await leader()).monitoringUrl });
      const channel = await eventually(
        async () => (await monitoring.channelz(subject, { subscriptions: true })) ?? false,
      );
      return { last: channel.last_seq, members: (channel.subscriptions ?? []).filter((row) => row.is_durable) };
    };
    /** A member that is reopened gets a new inbox. */
    const listInboxes = async () => (await readChannel()).members.map(({ inbox }) => inbox).sort();
    const service = await MaintainedService.start({
      broker: { url: entrances.map(({ url }) => url).join(','), clusterId, driver: undefined },
      subject,
      random,
      // The sessions must outlast every step, even on a busy machine.
      server: { pingIntervalMs, maxPingsOut: 120 },
      async countUnacked() {
        const { last, members } = await readChannel();
        const unsent = last - Math.max(...members.map((row) => row.last_sent));
        return members.reduce((sum, row) => sum + row.pending_count, unsent);
      },
    });
    const restart = async () => {
      for (const node of nodes) {
        await node.stop();
        await node.start();
        await readChannel();
      }
    };
    const actions = {
      restart,
      upgrade() {
        for (const node of nodes) node.upgrade();
        return restart();
      },
      /** As a disk snapshot does. At least one ping is late. */
      async freeze() {
        const node = await leader();
        await node.freeze();
        await quietFor(2.5 * pingIntervalMs);
        node.thaw();
      },
      stayQuiet: () => quietFor(2.5 * pingIntervalMs),
    };
    const steps: (keyof typeof actions)[] = [];
    for (const step of ['restart', 'restart', 'freeze', 'stayQuiet'] as const)
      steps.splice(random.integer(0, steps.length), 0, step);
    // Late, so that most steps run on the version under test.
    steps.splice(steps.length - random.integer(0, 1), 0, 'upgrade');
    const begun: string[] = [];
    showWhenTestFails(() => `steps: ${begun.join(', ')}`);

    await service.runRound();
    for (const step of steps) {
      // The new instance has had only redeliveries, or nothing, when the step begins.
      if (random.chance(0.6)) {
        begun.push('deploy');
        await service.deploy();
      }
      const inboxes = await listInboxes();
      begun.push(step);
      await actions[step]();
      await service.waitUntilConnected();
      await service.runRound();
      expect(await listInboxes(), 'no member was reopened').toEqual(inboxes);
    }
    await service.finish();
  },
);
