import * as ownNest from '@nestjs/microservices';
import { createRequire } from 'node:module';
import { isAbsolute } from 'node:path';
import { getCallSites } from 'node:util';

/**
 * The copies of @nestjs/microservices that the app may run on: the one that this package imports, and those that the
 * calling files would import. They differ in a monorepo whose services use different versions of Nest, since npm hoists
 * nestjs-stan next to one of them.
 */
export function findNestCopies(): ReadonlySet<NestCopy> {
  const copies = new Map<string | undefined, NestCopy>([[resolveNest(import.meta.url), ownNest]]);
  for (const file of callerFiles()) {
    const path = resolveNest(file);
    if (path === undefined || copies.has(path)) continue;
    const copy = load(path);
    if (copy !== undefined) copies.set(path, copy);
  }
  return new Set(copies.values());
}

const packageName = '@nestjs/microservices';

/** The part of @nestjs/microservices that is used here. */
type NestCopy = Pick<typeof ownNest, 'BaseRpcExceptionFilter' | 'NestMicroservice'>;

function resolveNest(from: string): string | undefined {
  try {
    return createRequire(from).resolve(packageName);
  } catch {
    // A bundle that includes Nest, or code without a file.
    return undefined;
  }
}

function load(path: string): NestCopy | undefined {
  try {
    return createRequire(path)(path) as NestCopy;
  } catch {
    // The caller's loader may be unable to require() Nest 12, which is ESM. The server warns when it starts.
    return undefined;
  }
}

/** How many frames of the call stack are searched. */
const maxFrames = 50;

/** The files on the current call stack, and the one that the process was started with. */
function callerFiles(): ReadonlySet<string> {
  const files = getCallSites(maxFrames, { sourceMap: false }).map(({ scriptName }) => scriptName);
  return new Set([...files, process.argv[1]].filter(isFile));
}

function isFile(name: unknown): name is string {
  return typeof name === 'string' && (name.startsWith('file:') || isAbsolute(name));
}
