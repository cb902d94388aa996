// Compiles every TypeScript block of the README and the docs. The first block of a guide page must have its own imports;
// later blocks get the missing ones from the packages below. Names from the reader's own app (Ticket, save …) are declared
// in test/types/docs-globals.d.ts.
// A block that is meant not to compile says `// @ts-expect-error`, as it would in a reader's editor.
// A block named `// NAME.before.ts` needs packages that are not installed here; test/e2e/docs/switching runs it instead.
// Also compiles each `@example` of the public API, and fails for an export without a summary.
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import ts from 'typescript';
import { findTypeScriptBlocks } from './code-blocks.mjs';
import { applyQuickStart } from './generated-app.mjs';

const root = join(import.meta.dirname, '..');
const { name, exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const own = Object.keys(exports).filter((key) => typeof exports[key] === 'object');
const packages = [
  ...own.map((key) => key.replace(/^\./, name)),
  ...[
    '@nestjs/common',
    '@nestjs/core',
    '@nestjs/microservices',
    '@nestjs/terminus',
    '@nestjs/testing',
    'vitest',
    'rxjs',
  ],
];
const sections = ['start', 'guide', 'consistency', 'recipes', 'operations', 'stan', 'reference'];
const pages = ['README.md', ...['docs', ...sections.map((section) => `docs/${section}`), 'sample-app'].flatMap(list)];
const globals = join(root, 'test', 'types', 'docs-globals.d.ts');

const config = ts.readConfigFile(join(root, 'tsconfig.json'), (path) => readFileSync(path, 'utf8')).config;
const { options } = ts.convertCompilerOptionsFromJson(
  {
    ...config.compilerOptions,
    noEmit: true,
    isolatedModules: false,
    verbatimModuleSyntax: false,
    module: 'esnext',
    moduleResolution: 'bundler',
    noUnusedLocals: false,
    noUnusedParameters: false,
    noImplicitReturns: false,
    strictPropertyInitialization: false,
  },
  root,
);

const files = new Map(
  packages.map((from) => [join(root, `probe-${packages.indexOf(from)}.ts`), `export * from '${from}';`]),
);
const parsed = new Map();
const host = ts.createCompilerHost(options);
const { fileExists, readFile, getSourceFile, directoryExists } = host;
host.fileExists = (path) => files.has(path) || fileExists(path);
host.directoryExists = (path) => path.startsWith(join(root, 'docs-')) || directoryExists(path);
host.readFile = (path) => files.get(path) ?? readFile(path);
host.getSourceFile = (path, target, ...rest) =>
  files.has(path) ? ts.createSourceFile(path, files.get(path), target, true) : parseOnce(path, target, ...rest);

const probes = [...files.keys()];
const probed = ts.createProgram(probes, options, host);
const checker = probed.getTypeChecker();
const known = readExports();
const api = [...new Set(probes.slice(0, own.length).flatMap(listExports).map(resolveAlias))];
const examples = api.flatMap(readExamples);
const blocks = [...pages.flatMap(readBlocks), ...readQuickStart(), ...examples].filter(
  ({ path }) => !path.endsWith('.before.ts'),
);
for (const block of blocks) files.set(block.path, toSource(block));
const program = ts.createProgram([globals, ...blocks.map(({ path }) => path)], options, host);
const problems = blocks.flatMap(({ path, page, line, text }) => {
  const file = program.getSourceFile(path);
  const added = files.get(path).startsWith(text) ? 0 : 1;
  return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)].map((found) => {
    const at = line + ts.getLineAndCharacterOfPosition(file, found.start ?? 0).line - added;
    return `${page}:${at}: ${ts.flattenDiagnosticMessageText(found.messageText, ' ')}`;
  });
});
for (const symbol of api)
  if (symbol.getDocumentationComment(checker).length === 0) problems.push(`the export ${symbol.name} has no summary`);
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
if (problems.length === 0) {
  console.log(`${blocks.length - examples.length} TypeScript blocks in ${pages.length} pages: all compile`);
  console.log(`${api.length} exports have a summary, and their ${examples.length} examples compile`);
}

/** Both programs contain the whole library. */
function parseOnce(path, ...rest) {
  if (!parsed.has(path)) parsed.set(path, getSourceFile.call(host, path, ...rest));
  return parsed.get(path);
}

/** Name -> the first package that exports it. */
function readExports() {
  const found = new Map();
  for (const [index, probe] of probes.entries())
    for (const symbol of listExports(probe)) if (!found.has(symbol.name)) found.set(symbol.name, packages[index]);
  return found;
}

function listExports(probe) {
  return checker.getExportsOfModule(checker.getSymbolAtLocation(probed.getSourceFile(probe)));
}

function resolveAlias(symbol) {
  return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

/**
 * The examples of an export and its members, as an editor shows them. TypeScript takes a decorator in a fenced block
 * for the next tag, so a decorated method is written as one line of inline code.
 */
function readExamples(symbol) {
  const tags = symbol.declarations.flatMap((node) => [node, ...(node.members ?? [])]).flatMap(ts.getJSDocTags);
  return tags
    .filter(({ tagName }) => tagName.text === 'example')
    .map((tag, index) => {
      const file = tag.getSourceFile();
      const page = relative(root, file.fileName);
      const [, fenced, method] = /^(?:```ts\n([^]+)```|`(@.+)`)$/.exec(ts.getTextOfJSDocComment(tag.comment)) ?? [];
      const text = method === undefined ? fenced : `class Listener { ${method} }`;
      if (text === undefined)
        throw new Error(
          `${page}: an @example must be a ts block without decorators, or a decorated method as inline code`,
        );
      const line = file.getLineAndCharacterOfPosition(tag.pos).line + (method === undefined ? 3 : 2);
      return { page, line, text, isComplete: false, path: join(root, 'docs-examples', `${symbol.name}-${index}.ts`) };
    });
}

function readBlocks(page) {
  const text = readFileSync(join(root, page), 'utf8');
  return findTypeScriptBlocks(text).map(({ code, line }, index) => ({
    page,
    isComplete: index === 0 && !/^(docs\/tutorial|docs\/reference|sample-app)/.test(page),
    // Blocks that name their file, as `// orders.ts`, can import each other.
    path: join(root, `docs-${page.replaceAll(/\W/g, '-')}`, /^\/\/ (\S+\.ts)$/m.exec(code)?.[1] ?? `${index}.ts`),
    line,
    // Wraps a bare handler method in a class.
    text: /^@(\w+\.)?\w*EventPattern\(/.test(code) ? code.replace(/^/, 'class Listener { ').replace(/$/, '}') : code,
  }));
}

function readQuickStart() {
  return Object.entries(applyQuickStart(readFileSync(join(root, 'README.md'), 'utf8'))).map(([file, text]) => ({
    page: `README.md, applied to ${file}`,
    isComplete: true,
    path: join(root, 'docs-README-md', file),
    line: 1,
    text,
  }));
}

function toSource({ text, isComplete }) {
  return isComplete ? `${text}\nexport {};\n` : withImports(text);
}

function withImports(text) {
  const source = ts.createSourceFile('block.ts', text, ts.ScriptTarget.ES2023, true);
  const used = new Set();
  const declared = new Set();
  const visit = (node) => {
    if (ts.isIdentifier(node)) {
      const { parent } = node;
      const isDeclaration =
        (ts.isImportSpecifier(parent) ||
          ts.isImportClause(parent) ||
          ts.isNamespaceImport(parent) ||
          ts.isVariableDeclaration(parent) ||
          ts.isFunctionDeclaration(parent) ||
          ts.isClassDeclaration(parent) ||
          ts.isInterfaceDeclaration(parent) ||
          ts.isTypeAliasDeclaration(parent) ||
          ts.isParameter(parent) ||
          ts.isBindingElement(parent)) &&
        parent.name === node;
      const isMember =
        (ts.isPropertyAccessExpression(parent) && parent.name === node) ||
        (ts.isPropertyAssignment(parent) && parent.name === node) ||
        ((ts.isMethodDeclaration(parent) || ts.isPropertyDeclaration(parent)) && parent.name === node);
      if (isDeclaration) declared.add(node.text);
      else if (!isMember) used.add(node.text);
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  const lines = [...used]
    .filter((identifier) => known.has(identifier) && !declared.has(identifier))
    .map((identifier) => `import { ${identifier} } from '${known.get(identifier)}';`);
  return `${lines.length > 0 ? `${lines.join(' ')}\n` : ''}${text}\nexport {};\n`;
}

function list(folder) {
  if (!existsSync(join(root, folder))) return [];
  return readdirSync(join(root, folder))
    .filter((file) => file.endsWith('.md'))
    .map((file) => `${folder}/${file}`);
}
