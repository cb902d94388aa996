import { dependency } from './support.mjs';

/** Dumps the indexes and documents of a MongoDB database as JSON. */
export async function dumpCollections(database) {
  const { EJSON } = dependency('mongodb').BSON;
  const dump = [];
  for (const collection of await database.collections()) {
    const indexes = (await collection.indexes()).filter(({ name }) => name !== '_id_');
    const documents = await collection.find({}, { promoteValues: false }).toArray();
    dump.push({ name: collection.collectionName, indexes, documents: EJSON.serialize(documents, { relaxed: false }) });
  }
  dump.sort((one, other) => one.name.localeCompare(other.name));
  return `${JSON.stringify(dump, undefined, 2)}\n`;
}
