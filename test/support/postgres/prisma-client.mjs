import { PrismaPg } from '@prisma/adapter-pg';
import { getPrismaClient } from '@prisma/client/runtime/client';

/**
 * The output of `prisma generate` 7.10 for a schema with one model, reduced to what the tests need. The client and
 * its query compiler are the real ones. Generating it would download an engine.
 */
export const PrismaClient = getPrismaClient({
  previewFeatures: [],
  clientVersion: '7.10.1',
  engineVersion: 'd1b3f377ca835d73fd50954a5e22128b9ebdd6b8',
  activeProvider: 'postgresql',
  inlineSchema: `
    datasource db {
      provider = "postgresql"
    }
    model Payment {
      orderId String @id
      amount  Int
      @@map("payments")
    }`,
  runtimeDataModel: {
    models: {
      Payment: {
        dbName: 'payments',
        fields: [
          { name: 'orderId', kind: 'scalar', type: 'String' },
          { name: 'amount', kind: 'scalar', type: 'Int' },
        ],
      },
    },
    enums: {},
    types: {},
  },
  parameterizationSchema: { strings: [], graph: 'AAAA' },
  compilerWasm: {
    getRuntime: () => import('@prisma/client/runtime/query_compiler_fast_bg.postgresql.mjs'),
    getQueryCompilerWasmModule: async () => {
      const { wasm } = await import('@prisma/client/runtime/query_compiler_fast_bg.postgresql.wasm-base64.mjs');
      return new globalThis.WebAssembly.Module(Buffer.from(wasm, 'base64'));
    },
    importName: './query_compiler_fast_bg.js',
  },
});

export function createPrismaClient(urlOrPool) {
  return new PrismaClient({
    adapter: new PrismaPg(typeof urlOrPool === 'string' ? { connectionString: urlOrPool } : urlOrPool),
  });
}
