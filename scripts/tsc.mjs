// Runs the compiler of TypeScript 7. The package `typescript` is version 6, for the tools that need its API, and npm may
// link either one as node_modules/.bin/tsc.
await import(new URL('bin/tsc', import.meta.resolve('typescript-7/package.json')).href);
