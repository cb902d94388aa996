/* The entry point nestjs-stan/mongodb: the MongoDB event store, with adapters for the official driver and mongoose. */
export { MongoEventStore } from './mongo-event-store.js';
export type { MongoEventStoreOptions } from './mongo-event-store.options.js';
export { fromMongo, fromMongoose } from './adapters.js';
export type { MongoClientLike, MongooseConnectionLike, StanMongo } from './adapters.js';
