// Runs the habits of handlers on the oldest and the newest version of each database library, which the table in
// docs/reference/event-store.md names. They are installed into .cache/library-versions. The newest need Node 22.24 or later.
// One set: `node scripts/test-library-versions.mjs oldest`.
import { listVersions, testWithDependencies } from './test-with-dependencies.mjs';

const oldest = {
  // Prisma's adapter would install a second pg beside an older one, and not recognize its pools.
  pg: '8.16.3',
  typeorm: '0.3.20',
  'drizzle-orm': '0.45.1',
  kysely: '0.28.11',
  knex: '3.0.1',
  '@mikro-orm/core': '6.6.6',
  '@mikro-orm/postgresql': '6.6.6',
  '@prisma/client': '7.10.0',
  '@prisma/adapter-pg': '7.10.0',
  'nestjs-cls': '6.3.1',
  '@nestjs-cls/transactional': '3.3.0',
  '@nestjs-cls/transactional-adapter-typeorm': '1.4.1',
  mongodb: '5.9.2',
  mongoose: '7.8.0',
};
const onlyMongoose = ['--testNamePattern', 'mongoose'];
const sets = {
  oldest: { dependencies: oldest },
  newest: { dependencies: Object.fromEntries(Object.keys(oldest).map((name) => [name, 'latest'])) },
  'oldest-pg': { dependencies: { pg: '8.11.0' }, filter: ['--testNamePattern', 'with pg'] },
  // It alone has the driver whose `timeoutMS` covers a whole transaction.
  'oldest-mongoose-8': { dependencies: { mongoose: '8.5.1' }, filter: onlyMongoose },
  'newest-mongoose-8': { dependencies: { mongoose: '8' }, filter: onlyMongoose },
  'oldest-mongoose-9': { dependencies: { mongoose: '9.0.0' }, filter: onlyMongoose },
};
const tests = [
  '--project',
  'stores',
  ...['habits', 'mongoose', 'mongodb-rollback'].map((name) => `test/stores/${name}.spec.ts`),
];

// MikroORM compares its version with the packages of the working directory.
process.env.MIKRO_ORM_ALLOW_VERSION_MISMATCH = '1';
const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(sets);
const unknown = names.find((name) => !Object.hasOwn(sets, name));
if (unknown !== undefined) throw new Error(`"${unknown}" is not one of the sets: ${Object.keys(sets).join(', ')}`);
const results = names.map((name) => {
  const { dependencies, filter = [] } = sets[name];
  const { folder, outcome } = testWithDependencies(['library-versions', name], dependencies, [...tests, ...filter]);
  return { outcome, text: `${name} (${listVersions(folder, Object.keys(dependencies))}): ${outcome}` };
});
for (const { text } of results) console.log(text);
process.exitCode = results.every(({ outcome }) => outcome === 'passed') ? 0 : 1;
