import { transactionContext } from '../transactions/transaction-context.js';

/**
 * Makes each batch of a `PrismaClient` run in its own caller's `transactionContext`. Prisma sends all batches of one tick in the
 * async context of the first, which may be another handler or a route. No public hook runs between the call and its BEGIN, so this
 * wraps the client's private loader. Any other value is left alone. Idempotent.
 */
export function bindPrismaBatches(prisma: unknown): void {
  const loader = (prisma as PrismaInternals | undefined)?._requestHandler?.dataloader;
  if (loader?.options === undefined || bound.has(loader)) return;
  bound.add(loader);
  const { request, options } = loader;
  const { singleLoader, batchLoader } = options;
  const scopes = new WeakMap<Request, ReturnType<typeof transactionContext.getStore>>();
  loader.request = (added) => {
    scopes.set(added, transactionContext.getStore());
    return request.call(loader, added);
  };
  options.singleLoader = (only) => transactionContext.run(scopes.get(only), singleLoader, only);
  options.batchLoader = (batch) => {
    // A batch without a transaction has the merged `findUnique()` calls of any callers.
    const scope = batch[0].transaction === undefined ? undefined : scopes.get(batch[0]);
    return transactionContext.run(scope, batchLoader, batch);
  };
}

const bound = new WeakSet<Loader>();

interface PrismaInternals {
  readonly _requestHandler?: { readonly dataloader?: Loader };
}

interface Loader {
  request: (request: Request) => unknown;
  readonly options?: {
    singleLoader: (request: Request) => unknown;
    batchLoader: (batch: readonly [Request, ...Request[]]) => unknown;
  };
}

interface Request {
  readonly transaction?: unknown;
}
