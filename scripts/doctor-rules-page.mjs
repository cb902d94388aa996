// Writes docs/reference/doctor-rules.md from the table of rules; `--check` fails if the page is not up to date.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import prettier from 'prettier';
import ts from 'typescript';

const root = join(import.meta.dirname, '..');
const page = join(root, 'docs', 'reference', 'doctor-rules.md');
const source = join(root, 'lib', 'admin', 'doctor', 'rules.ts');

const sections = {
  error: ['Errors', 'Events are lost or not handled. `doctor` exits with 1.'],
  warning: [
    'Warnings',
    'Events are likely to be lost or not handled. `doctor` exits with 1, unless `--fail-on error`.',
  ],
  info: ['Notes', 'Probably intentional. Their severity is `info`, and they do not change the exit code.'],
};

// Parsed instead of imported, so that the check needs no build.
const table = ts
  .createSourceFile(source, readFileSync(source, 'utf8'), ts.ScriptTarget.Latest)
  .statements.flatMap((statement) => statement.declarationList?.declarations ?? [])
  .find(({ name }) => name.text === 'doctorRules');
const rules = table.initializer.properties
  .map(({ name, initializer }) => {
    const [severity, description] = ['severity', 'description'].map(
      (field) => initializer.properties.find((property) => property.name.text === field)?.initializer.text,
    );
    if (!(severity in sections) || description === undefined)
      throw new Error(`the rule "${name.text}" needs a severity and a description as string literals`);
    return { name: name.text, severity, description };
  })
  .sort((left, right) => left.name.localeCompare(right.name, 'en'));

const text = await prettier.format(
  [
    '<!-- Generated from lib/admin/doctor/rules.ts by `npm run docs:options`. -->',
    '# Rules of `doctor`',
    'Each finding of [`doctor`](../operations/cli.md#doctor) and of [`overview()`](../operations/admin.md#overview) names its `rule` and comes with a remedy. The names are stable across releases.',
    ...Object.entries(sections).flatMap(([severity, [heading, meaning]]) => [
      `## ${heading}`,
      meaning,
      rules
        .filter((rule) => rule.severity === severity)
        .map((rule) => `- \`${rule.name}\`: ${rule.description}`)
        .join('\n'),
    ]),
  ].join('\n\n'),
  { ...(await prettier.resolveConfig(page)), filepath: page },
);

if (!process.argv.includes('--check')) writeFileSync(page, text);
else if (readFileSync(page, 'utf8') !== text) {
  console.error('docs/reference/doctor-rules.md is not up to date: run npm run docs:options');
  process.exitCode = 1;
}
