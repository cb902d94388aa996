// A contestant's process: runs the exports of one file of bench/workers on request.
import 'reflect-metadata';

const operations = import(`../workers/${process.argv[2]}.mjs`);

process.on('message', async ({ operation, args }) => {
  try {
    const run = (await operations)[operation];
    // Keeps the garbage of the previous round out of this one.
    globalThis.gc();
    process.send({ result: await run(args) });
  } catch (error) {
    process.send({ error: error?.stack ?? String(error) });
  }
});
process.on('disconnect', () => process.exit());
