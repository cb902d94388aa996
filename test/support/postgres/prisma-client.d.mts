export interface PrismaTransaction {
  $queryRawUnsafe(text: string, ...values: unknown[]): Promise<unknown>;
  $executeRawUnsafe(text: string, ...values: unknown[]): Promise<number>;
}

/** The `PrismaClient` of an app without models. */
export interface Prisma {
  $transaction<T>(
    work: (tx: PrismaTransaction) => Promise<T>,
    options?: { timeout?: number; maxWait?: number },
  ): Promise<T>;
  $disconnect(): Promise<void>;
}

/** A real Prisma client, which the caller must disconnect. */
export function createPrismaClient(urlOrPool: string | object): Prisma;
