// Two instances in one process share each limit.
const common = { rounds: 1, warmUp: false, onlyByName: true };

const call = (operation, args) => async (env) => {
  const { address } = await env.broker('jetstream', { store: 'file' });
  return (client) => env.call(client, 'limits', operation, { url: address.url, ...args });
};

export default [
  {
    ...common,
    name: 'jetstream/limits/isolation',
    title: 'other keys beside 5,000 events of a hanging key',
    rows: [{ metric: 'p50Ms' }, { metric: 'maxMs', atMost: 1_000 }],
    setup: call('isolation', { backlog: 5_000 }),
  },
  ...[1_000, 10_000, 100_000].map((backlog) => ({
    ...common,
    name: `jetstream/limits/key-backlog-${backlog}`,
    title: `another key behind ${backlog.toLocaleString('en')} events of one key`,
    rows: [
      { metric: 'firstMs' },
      { metric: 'laterMs', atMost: 1_000 },
      { metric: 'perSecond', atLeast: 9 },
      { metric: 'redeliveriesPerSecond', atMost: 25 },
    ],
    setup: call('keyBacklog', { backlog }),
  })),
  ...[5, 100].flatMap((perSecond) =>
    ['rateLimit', 'perKey'].map((option) => ({
      ...common,
      name: `jetstream/limits/${option}-${perSecond}`,
      title: `\`${option}\` at ${perSecond} a second`,
      rows: [{ metric: 'perSecond', atLeast: perSecond * 0.9, atMost: perSecond * 1.05 }, { metric: 'busiestSecond' }],
      setup: call('rate', { option, perSecond }),
    })),
  ),
];
