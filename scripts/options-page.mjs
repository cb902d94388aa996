// Writes docs/guide/options.md from the docstrings of the option types; `--check` fails if the page is not up to date.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import prettier from 'prettier';
import ts from 'typescript';

const root = join(import.meta.dirname, '..');
const page = join(root, 'docs', 'guide', 'options.md');
const entryPoint = join(root, 'lib', 'index.ts');

/** Sections of the page: heading, option type, and the prefix of its option names. */
const sections = [
  ['Connection', 'StanConnectionOptions', ''],
  ['Reconnect', 'ReconnectOptions', 'reconnect.'],
  ['Subscription', 'StanSubscriptionOptions', ''],
  ['Retry', 'RetryOptions', 'retry.'],
  ['Dead letter', 'DeadLetterOptions', 'deadLetter.'],
  ['Version', 'VersionOptions', 'version.'],
  ['Inbox', 'InboxOptions', 'inbox.'],

  ['Publishing', 'StanPublishOptions', ''],
  ['Shutdown', 'StanDrainOptions', ''],
  ['Server', 'StanServerOptions', ''],
  ['Client', 'StanClientOptions', ''],
  ['Module', 'StanServiceOptions', ''],
];

/** Options whose docstring repeats a section of the guide. The page links to that section instead. */
const explainedInGuide = {
  sparesOutages: 'Keeps an [outage](failures.md#outages) from producing dead letters.',
  singleActive:
    'Extends the order of `lane` [to all instances](../ordering.md#ordering-across-instances). Needs JetStream 2.11 or later, a durable queue group, and `lane` or `concurrency: 1`.',
};

const config = ts.readConfigFile(join(root, 'tsconfig.json'), (path) => readFileSync(path, 'utf8')).config;
const { options } = ts.convertCompilerOptionsFromJson(config.compilerOptions, root);
const program = ts.createProgram([entryPoint], { ...options, noEmit: true });
const checker = program.getTypeChecker();
const exported = new Map(
  checker
    .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(entryPoint)))
    .map((symbol) => [symbol.name, symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol]),
);

/** The docstrings of the other types only restate the heading, or the option that takes them. */
const describedSections = new Set(['Subscription', 'Retry', 'Publishing', 'Server']);

const seen = new Set();
const text = [
  '# Options',
  '<!-- Written by `npm run docs:options` from the docstrings in lib/. -->',
  '`StanModule.forRoot()` takes all of these options, and requires only `service`. The defaults shown are [its defaults](configuration.md#defaults). An unknown or invalid option fails the start with an error that names it. [`jetstream()`](../jetstream.md#streams) and [`StanBatch`](../batches.md) have their own options.',
  ...sections.flatMap(([heading, typeName, prefix]) => describe(heading, typeName, prefix)),
].join('\n\n');
const formatted = await prettier.format(text, { ...(await prettier.resolveConfig(page)), parser: 'markdown' });

if (!process.argv.includes('--check')) writeFileSync(page, formatted);
else if (readFileSync(page, 'utf8') !== formatted) {
  console.error('docs/guide/options.md is not what the docstrings say: npm run docs:options');
  process.exitCode = 1;
}

function describe(heading, typeName, prefix) {
  const symbol = exported.get(typeName);
  if (!symbol) throw new Error(`lib/index.ts exports no ${typeName}`);
  const own = checker
    .getDeclaredTypeOfSymbol(symbol)
    .getProperties()
    .filter((property) => !seen.has(declarationOf(property)) && !isInternal(property))
    // The module only makes it required.
    .filter((property) => !(heading === 'Module' && property.name === 'service'));
  const blocks = own.map((property) => {
    seen.add(declarationOf(property));
    return option(prefix, property);
  });
  return [
    `## ${heading}`,
    ...(describedSections.has(heading)
      ? [plain(ts.displayPartsToString(symbol.getDocumentationComment(checker)))]
      : []),
    ...blocks,
  ];
}

function option(prefix, property) {
  const tags = property.getJsDocTags(checker);
  const tag = (name) => ts.displayPartsToString(tags.find((candidate) => candidate.name === name)?.text).trim();
  const type = checker.typeToString(
    checker.getNonNullableType(checker.getTypeOfSymbol(property)),
    undefined,
    ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope,
  );
  // The "Source:" line of a docstring is for maintainers.
  const comment = plain(ts.displayPartsToString(property.getDocumentationComment(checker))).replace(
    /\nSource: [^]*/,
    '',
  );
  const [text, serviceDefault] = comment.split('\nWith `forRoot()`: ');
  const [description, unit] = text.split('\nUnit: ');
  const summary = [
    // `any` says nothing, and a unit implies `number`.
    type !== 'any' && !(type === 'number' && unit) && `\`${type}\``,
    unit?.replace(/\.$/, ''),
    describeDefault(tag('defaultValue'), serviceDefault?.replace(/\.$/, '')),
  ];
  return [
    `### ${prefix}${property.name}`,
    summary.filter(Boolean).join(' · '),
    explainedInGuide[property.name] ?? description,
  ]
    .filter(Boolean)
    .join('\n\n');
}

/** The default under `forRoot()` comes first, since that is the one most readers have. */
function describeDefault(value, serviceDefault) {
  const isProse = /[a-z'] [a-z]/.test(value);
  const own = ['', 'undefined'].includes(value) ? undefined : isProse ? value : `\`${value}\``;
  if (serviceDefault === undefined) return own && `default: ${own}`;
  return `default: ${serviceDefault}${own === undefined ? '' : ` (without \`forRoot()\`: ${own})`}`;
}

function declarationOf(property) {
  return property.declarations?.[0];
}

function isInternal(property) {
  return property.getJsDocTags(checker).some(({ name }) => name === 'internal');
}

/** `{@link x}` as code. */
function plain(comment) {
  return comment.replaceAll(/\{@link (\w+)\}/g, '`$1`');
}
