import { describe, expect, it } from 'vitest';
import { createContextFilter, replayDockerfile } from '../../../scripts/replay-dockerfile.mjs';

describe('scripts/replay-dockerfile.mjs', () => {
  it.each([
    'ADD app.tgz .',
    'FROM node:26-alpine',
    'COPY --chown=node . .',
    'RUN --mount=type=cache,target=.npm npm ci',
    'RUN npm ci \\',
    'ENV A=1 B=2',
    'CMD node main.js',
  ])('rejects "%s" before it executes anything', async (line) => {
    const build = { dockerfile: `# A comment\nCOPY missing .\n${line}\n`, context: '', ignore: [], folder: '' };
    await expect(replayDockerfile(build)).rejects.toThrow(`unsupported instruction: ${line}`);
  });

  it.each([
    [['**', '!lib', '**/node_modules'], ['lib/index.ts']],
    [
      ['node_modules', '*.md'],
      ['lib/index.ts', 'lib/node_modules/pg', 'library/a.md'],
    ],
  ])('with the ignore patterns %j, copies %j', (patterns, included) => {
    const paths = ['a.md', 'lib/index.ts', 'lib/node_modules/pg', 'library/a.md', 'node_modules/pg'];
    expect(paths.filter(createContextFilter(patterns))).toEqual(included);
  });

  it.each(['!docs/start', 'file?', '/dist'])('rejects the ignore pattern "%s"', (pattern) => {
    expect(() => createContextFilter([pattern])).toThrow('unsupported ignore pattern');
  });
});
