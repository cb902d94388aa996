import { own } from '../harness/run-case.mjs';

const noHistory = 'no history';

export default ['stan', 'jetstream'].map((kind) => ({
  name: `tools/pauses/${kind}`,
  title: `\`pause\` and \`resume\` with a history of 50,000, on ${kind}`,
  rows: ['ms, pause', 'ms, resume'].map((metric) => ({ metric, baseline: noHistory, aim: { atMost: 1.1 } })),
  rounds: 5,
  timeoutSeconds: 240,
  onlyByName: true,
  async setup(env) {
    const broker = await env.broker(kind, { store: 'file' });
    const subject = await broker.createSubject();
    const args = { broker: broker.address, monitoring: broker.monitoringUrl, subject };
    return (contestant) =>
      env.call(contestant, 'pauses', 'pauseAndResume', {
        ...args,
        history: contestant === own ? env.count(50_000) : 0,
      });
  },
}));
