import { quietFor } from '../../support/wait.js';
import type { TopologyName } from '../../support/topologies.js';
import type { FaultTarget } from './history.js';
import { consumers } from './history.js';
import type { Random } from './random.js';
import { between, pick } from './random.js';
import type { ChildName, Testbed } from './testbed.js';

/** A fault. All its random values are drawn up front, so that it depends only on the seed. */
export interface Fault {
  readonly kind: string;
  readonly targets: readonly FaultTarget[];
  /** Injects the fault, waits, and repairs it. */
  inject(testbed: Testbed): Promise<void>;
}

type MakeFault = (random: Random) => Fault;

const anyChild = (random: Random): ChildName => pick(random, [...consumers, 'publisher'] as const);

const killChild: MakeFault = (random) => {
  const [name, awayMs] = [anyChild(random), between(random, 0, 2_000)];
  return {
    kind: 'SIGKILL',
    targets: [name],
    inject: async (testbed) => {
      testbed.child(name).signal('SIGKILL');
      await testbed.child(name).exited();
      await quietFor(awayMs);
      await testbed.startChild(name);
    },
  };
};

const stopChild: MakeFault = (random) => {
  const [name, forMs] = [anyChild(random), between(random, 200, 8_000)];
  return {
    kind: 'SIGSTOP',
    targets: [name],
    inject: async (testbed) => {
      testbed.child(name).signal('SIGSTOP');
      await quietFor(forMs);
      testbed.child(name).signal('SIGCONT');
    },
  };
};

const deployConsumer: MakeFault = (random) => {
  const name = pick(random, consumers);
  return {
    kind: 'SIGTERM',
    targets: [name],
    inject: async (testbed) => {
      testbed.child(name).signal('SIGTERM');
      await testbed.child(name).exited();
      await testbed.startChild(name);
    },
  };
};

const restartServer =
  (state: 'kept' | 'lost'): MakeFault =>
  (random) => {
    const [awayMs, drainsFirst] = [between(random, 0, 5_000), random() < 0.5];
    return {
      kind: state === 'kept' ? 'restart with state' : 'restart without state',
      targets: ['server'],
      inject: async (testbed) => {
        if (state === 'lost' && drainsFirst) await testbed.drain();
        await testbed.restartServer(state, () => quietFor(awayMs));
      },
    };
  };

const freezeServer: MakeFault = (random) => {
  const forMs = between(random, 200, 6_000);
  return {
    kind: 'server SIGSTOP',
    targets: ['server'],
    inject: async (testbed) => {
      await testbed.server.freeze();
      await quietFor(forMs);
      testbed.server.thaw();
    },
  };
};

const cutNetwork: MakeFault = (random) => {
  const [name, times] = [anyChild(random), between(random, 1, 3)];
  return {
    kind: 'cut',
    targets: [name],
    inject: async (testbed) => {
      for (let time = 0; time < times; time += 1) {
        testbed.proxy(name).cut();
        await quietFor(200);
      }
    },
  };
};

const spoilNetwork =
  (kind: 'refuse' | 'swallow' | 'delay'): MakeFault =>
  (random) => {
    const [name, forMs, delayMs] = [anyChild(random), between(random, 200, 7_000), between(random, 50, 1_500)];
    const directions = pick(random, [['toServer'], ['toClient'], ['toServer', 'toClient']] as const);
    return {
      kind,
      targets: [name],
      inject: async (testbed) => {
        const proxy = testbed.proxy(name);
        if (kind === 'refuse') proxy.refuse();
        else if (kind === 'swallow') proxy.swallow(...directions);
        else proxy.delay(delayMs, ...directions);
        await quietFor(forMs);
        proxy.restore();
      },
    };
  };

/** Kills the leader, and restarts it during or after the failover. */
const killLeader =
  (kind: string): MakeFault =>
  (random) => {
    const awayMs = between(random, 0, 6_000);
    return {
      kind,
      targets: ['server'],
      inject: async (testbed) => testbed.restartNode(await testbed.topology.leader(), 'kill', () => quietFor(awayMs)),
    };
  };

const freezeLeader: MakeFault = (random) => {
  const forMs = between(random, 500, 8_000);
  return {
    kind: 'leader SIGSTOP',
    targets: ['server'],
    inject: async (testbed) => {
      const leader = await testbed.topology.leader();
      const frozenAt = Date.now();
      await leader.freeze();
      await quietFor(forMs);
      testbed.record({ type: 'leaderResumes', frozenAt });
      leader.thaw();
      await testbed.topology.leader();
    },
  };
};

const partitionNode: MakeFault = (random) => {
  const [ofLeader, nodeChoice, forMs] = [random() < 0.6, random(), between(random, 500, 8_000)];
  return {
    kind: 'partition of a node',
    targets: ['server'],
    inject: async (testbed) => {
      const { topology } = testbed;
      const any = topology.nodes[Math.floor(nodeChoice * topology.nodes.length)];
      const node = ofLeader || any === undefined ? await topology.leader() : any;
      topology.partition?.(node);
      await quietFor(forMs);
      topology.heal();
      await topology.leader();
    },
  };
};

/** A rolling restart, one node at a time. */
const restartAll: MakeFault = (random) => {
  const awayMs = between(random, 0, 1_000);
  return {
    kind: 'stop of all nodes, rolling',
    targets: ['server'],
    inject: async (testbed) => {
      for (const node of testbed.topology.nodes) await testbed.restartNode(node, 'stop', () => quietFor(awayMs));
    },
  };
};

const ofChildren = [killChild, killChild, stopChild, stopChild, deployConsumer] as const;
const ofNetworks = [cutNetwork, spoilNetwork('refuse'), spoilNetwork('swallow'), spoilNetwork('delay')] as const;

/** The weighted faults. A restart without state is rare, since it resets all sessions. */
const makersOfSingle: readonly MakeFault[] = [
  ...ofChildren,
  ...[restartServer('kept'), restartServer('kept'), restartServer('lost'), freezeServer],
  ...ofNetworks,
];

/** With replicated servers, more than half of the faults hit the servers. */
const makersOfSeveral = (kill: MakeFault): readonly MakeFault[] => [
  ...ofChildren,
  ...[kill, kill, kill, kill, freezeLeader, freezeLeader],
  ...[partitionNode, partitionNode, partitionNode, restartAll],
  ...ofNetworks,
];

const makersOf: Readonly<Record<TopologyName, readonly MakeFault[]>> = {
  single: makersOfSingle,
  // Cluster nodes replicate acks, so they do not depend on a file that is flushed late.
  cluster: makersOfSeveral(killLeader('SIGKILL of the leader')),
  ft: makersOfSeveral(killLeader('restart of the killed server')),
  'behind-nats': makersOfSeveral(killLeader('restart of the killed server')),
};

/** The next fault, or two concurrent faults with different targets. */
export function nextFaults(random: Random, topology: TopologyName): readonly Fault[] {
  const makers = makersOf[topology];
  const first = pick(random, makers)(random);
  const second = pick(random, makers)(random);
  const together = random() < 0.3 && !second.targets.some((target) => first.targets.includes(target));
  // A drain cannot overlap with another fault.
  const [one, other] = [first, second].map(({ kind }) => kind === 'restart without state');
  return together && !one && !other ? [first, second] : [first];
}
