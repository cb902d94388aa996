// An id in the subject, as in `orders.<id>.created`, should cost the publisher no more than a single subject does.
export default [
  {
    name: 'jetstream/publish/many-subjects',
    title: 'publish 1,000,000 events, each to its own subject of one stream',
    rows: [
      { metric: 'cpuMicros', baseline: 'one subject', atMost: 1.3 },
      { metric: 'heap growth in MB', atMost: 1 },
    ],
    warmUp: false,
    timeoutSeconds: 900,
    onlyByName: true,
    async setup(env) {
      const { address: broker } = await env.broker('jetstream');
      return (contestant) => {
        const args = { broker, count: env.count(1_000_000), isOneSubject: contestant === 'one subject' };
        return env.call(contestant, 'many-subjects', 'publish', args);
      };
    },
  },
];
