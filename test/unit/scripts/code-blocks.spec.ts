import { expect, it } from 'vitest';
import { findTypeScriptBlocks } from '../../../scripts/code-blocks.mjs';

it.each([
  ['three backticks', '```ts\nrun();\n```', 'run();\n'],
  ['four backticks', '````ts\nrun();\n````', 'run();\n'],
  ['four backticks around three', '````typescript\n```\nrun();\n````', '```\nrun();\n'],
  ['indented backticks', '  ```ts\n  run();\n  ```', '  run();\n'],
])('the docs check reads a TypeScript block with a fence of %s', (_fence, block, code) => {
  expect(findTypeScriptBlocks(`# Title\n\n${block}\n\n\`\`\`bash\nls\n\`\`\`\n`)).toEqual([{ code, line: 4 }]);
});
