/** Stand-ins for the files of `nest new`. Like those, they have a module and an option that the reader must not lose. */
const generatedFiles = {
  'app.controller.ts': "import { Controller } from '@nestjs/common';\n\n@Controller()\nexport class AppController {}\n",
  'app.service.ts': 'export class AppService {}\n',
  'app.module.ts': `import { Module } from '@nestjs/common';
import { AppController } from './app.controller.js';
import { AppService } from './app.service.js';

@Module({})
class OtherModule {}

export const appOptions = { abortOnError: false };

@Module({
  imports: [
    OtherModule,
  ],
  controllers: [AppController],
  providers: [AppService],
})
export class AppModule {}
`,
  'main.ts': `import { NestFactory } from '@nestjs/core';
import { AppModule, appOptions } from './app.module.js';

async function bootstrap() {
  const app = await NestFactory.create(AppModule, appOptions);
  await app.listen(process.env.PORT ?? 3000);
}
void bootstrap();
`,
};

/**
 * Returns the generated files after the edits of the README's quick start: its `diff` blocks, which begin with
 * `// some-file.ts`. Throws if a file lacks a line that its block keeps or removes.
 */
export function applyQuickStart(readme, files = generatedFiles) {
  const blocks = new Map([...readme.matchAll(/```diff\n \/\/ (\S+)\n([^]*?)```/g)].map(([, ...block]) => block));
  const edited = ['app.module.ts', 'main.ts'].map((file) => {
    if (!blocks.has(file)) throw new Error(`README.md has no diff block that begins with "// ${file}"`);
    return [file, applyDiff(blocks.get(file), file, files[file])];
  });
  return { ...files, ...Object.fromEntries(edited) };
}

function applyDiff(diff, file, text) {
  const [done, rest] = [[], text.split('\n')];
  for (const line of diff.split('\n').filter((each) => !['', '// …'].includes(each.trim()))) {
    const [mark, code] = [line[0], line.slice(1)];
    if (mark !== '+') {
      if (!rest.includes(code)) throw new Error(`README.md expects this line in ${file}: ${code}`);
      done.push(...rest.splice(0, rest.indexOf(code) + 1).slice(0, -1));
    }
    if (mark !== '-') done.push(code);
  }
  return [...done, ...rest].join('\n');
}
