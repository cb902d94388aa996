// Compares two API descriptions from scripts/api-check.mjs. `findLostApi(released, today, program)` lists what would
// break a program written against the release. New exports, members and optional parameters, and wider unions, are
// allowed. Both versions of a changed declaration are compiled with today's types, so the compiler decides what is
// wider.
import ts from 'typescript';

/** @returns {string[]} one line for each export or member that was removed or narrowed */
export function findLostApi(released, today, { fileOf, options }) {
  const current = new Map(readEntryPoints(today).map((entry) => [entry.name, entry]));
  return readEntryPoints(released).flatMap((entry) => {
    const now = current.get(entry.name);
    if (now === undefined) return [`${entry.name}: the entry point is gone`];
    return compareEntryPoints(entry, now, fileOf(entry.name), options);
  });
}

/**
 * @param {string[]} lost - from `findLostApi()`
 * @param {string[]} intended - the first line of each intended break
 * @returns {string[]} the breaks that are not listed, and the entries of the list that are no breaks
 */
export function withoutIntendedBreaks(lost, intended) {
  const firstLines = lost.map((text) => text.split('\n')[0]);
  return [
    ...lost.filter((_, at) => !intended.includes(firstLines[at])),
    ...intended.filter((line) => !firstLines.includes(line)).map((line) => `listed, but not a break: ${line}`),
  ];
}

function compareEntryPoints(before, now, file, options) {
  const lost = [];
  const changed = [];
  const taken = typesThatUsersMake(now);
  for (const [name, old] of before.exports) {
    const current = now.exports.get(name);
    if (current === undefined) {
      lost.push(`${before.name}: ${name} is gone`);
      continue;
    }
    const isMadeByUsers = old.kind === 'interface' && taken.has(name);
    for (const [member, lines] of old.members) {
      const found = current.members.get(member);
      const where = `${before.name}: ${name}${member === '' ? '' : `.${member}`}`;
      if (found === undefined) lost.push(`${where} is gone`);
      else if (found.join() !== lines.join())
        changed.push({ where, before: lines, now: found, isTaken: isMadeByUsers, generics: current.generics });
    }
    if (!isMadeByUsers) continue;
    for (const [member, [line]] of current.members)
      if (!old.members.has(member) && !isOptional(line))
        lost.push(`${before.name}: ${name}.${member} is required: programs that make one do not have it`);
  }
  return [...lost, ...findNarrowed(changed, now, file, options)];
}

function readEntryPoints(text) {
  return text
    .split(/^# /m)
    .slice(1)
    .map((part) => {
      const [name, ...lines] = part.trimEnd().split('\n');
      const exports = new Map();
      let last;
      for (const line of lines.filter((item) => item !== '')) {
        if (line.startsWith('  ')) {
          add(last.members, nameOfMember(line.trim()), line.trim());
          continue;
        }
        const [, kind, exported, rest] = /^(\w+) ([\w$]+):?(.*)$/.exec(line);
        last = { kind, members: new Map(), generics: [] };
        exports.set(exported, last);
        if (kind === 'interface' || kind === 'class')
          last.generics = parse(`${line} {}`).statements[0].typeParameters ?? [];
        else add(last.members, '', `it${kind === 'type' ? rest.replace(' =', ':') : `:${rest}`}`);
      }
      return { name, exports };
    });
}

function add(members, name, line) {
  members.set(name, [...(members.get(name) ?? []), withoutModifiers(line)]);
}

const modifiers = /^(?:(?:public|protected|static|abstract|override|readonly|declare|get) )+/;

function nameOfMember(line) {
  return /^['"]?([\w$-]+)/.exec(line.replace(modifiers, ''))?.[1] ?? line;
}

/**
 * Rewrites a line as an interface member. Methods become properties, because method parameters are compared
 * bivariantly.
 */
function withoutModifiers(line) {
  const plain = line
    .replace(/^get ([\w$]+)\(\)/, '$1')
    .replace(modifiers, '')
    .replace(/^([\w$]+) = (.*)$/, '$1: $2');
  const [member] = parse(`interface It { ${plain.replace(/^constructor\b/, 'new')} }`).statements[0].members;
  if (!ts.isMethodSignature(member) && !ts.isConstructSignatureDeclaration(member)) return plain;
  const generics = member.typeParameters ? `<${member.typeParameters.map(textOf).join(', ')}>` : '';
  return `${nameOfMember(plain)}${textOf(member.questionToken)}: ${generics}(${member.parameters.map(textOf).join(', ')}) => ${textOf(member.type) || 'void'}`;
}

function textOf(node) {
  return node?.getText() ?? '';
}

function isOptional(line) {
  return /^['"]?[\w$-]+['"]?\?/.test(line);
}

function parse(text) {
  return ts.createSourceFile('it.ts', text, ts.ScriptTarget.ES2023, true);
}

/** Interfaces that users construct: function parameters, and the return types of callbacks. */
function typesThatUsersMake({ exports }) {
  const seen = new Set();
  const visit = (node, isTaken) => {
    if (ts.isFunctionTypeNode(node)) {
      for (const { type } of node.parameters) if (type) visit(type, !isTaken);
      visit(node.type, isTaken);
      return;
    }
    if (ts.isTypeReferenceNode(node)) visitExport(node.typeName.getText(), isTaken);
    ts.forEachChild(node, (child) => visit(child, isTaken));
  };
  const visitExport = (name, isTaken) => {
    const key = `${isTaken} ${name}`;
    const found = exports.get(name);
    if (found === undefined || seen.has(key)) return;
    seen.add(key);
    for (const lines of found.members.values())
      for (const line of lines) visit(parse(`interface It { ${line} }`), isTaken);
  };
  for (const [name, { kind }] of exports) if (kind !== 'interface' && kind !== 'type') visitExport(name, false);
  return new Set([...seen].filter((key) => key.startsWith('true ')).map((key) => key.slice('true '.length)));
}

/** Compiles both versions of each changed declaration against today's types. */
function findNarrowed(changed, now, file, options) {
  if (changed.length === 0) return [];
  const declare = (side, lines) =>
    `interface ${side} { ${[...new Set(lines)].map((line, at) => line.replace(/^['"]?[\w$-]+['"]?/, `it${at}`)).join('; ')} }`;
  const declarations = changed.map((item, at) => {
    const parts = [...item.generics.map(declareParameter), declare('Before', item.before), declare('Now', item.now)];
    return `namespace Change${at} { ${parts.join('\n')} }`;
  });
  const types = [...now.exports]
    .filter(([, { kind }]) => kind !== 'const' && kind !== 'function')
    .map(([name]) => name);
  const values = [...now.exports].filter(([, { kind }]) => kind === 'const').map(([name]) => name);
  const imports = `import type { ${[...types, ...values].join(', ')} } from ${JSON.stringify(file.replace(/\.d\.ts$/, '.js'))};`;
  const compile = (more) => compileText([imports, ...more, ...declarations].join('\n'), file, options);
  const first = compile([]);
  const missing = new Set(
    first.program
      .getSemanticDiagnostics(first.source)
      .map(
        ({ messageText }) => /^Cannot find name '(\w+)'/.exec(ts.flattenDiagnosticMessageText(messageText, ' '))?.[1],
      )
      .filter((name) => name !== undefined),
  );
  const { program, source } =
    missing.size === 0 ? first : compile([...missing].map((name) => declareHidden(name, first.program)));
  const checker = program.getTypeChecker();
  const changes = source.statements.filter(ts.isModuleDeclaration).map(({ body }) => body.statements);
  const typesOf = (at, side) =>
    changes[at].find(({ name }) => name.text === side).members.map((member) => checker.getTypeAtLocation(member));
  return changed.flatMap((item, at) => {
    const after = typesOf(at, 'Now');
    const isKept = typesOf(at, 'Before').every((type) =>
      after.some((current) => fits(checker, type, current, item.isTaken)),
    );
    return isKept
      ? []
      : [
          `${item.where} takes or gives something else\n    was ${item.before.join('; ')}\n    is  ${item.now.join('; ')}`,
        ];
  });
}

/** Declares a type parameter as its default, or else as a unique type. */
function declareParameter({ name, default: given, constraint }) {
  const type = given ?? constraint;
  return type === undefined
    ? `interface ${name.text} { readonly __${name.text}: never }`
    : `type ${name.text} = ${type.getText()};`;
}

/**
 * Declares a type that no entry point exports, imported from its file or else as a unique type. A class's type
 * parameter becomes its default.
 */
function declareHidden(name, program) {
  for (const { fileName, statements } of program.getSourceFiles()) {
    if (fileName.includes('/node_modules/')) continue;
    const parameter = statements.flatMap((item) => item.typeParameters ?? []).find((item) => item.name.text === name);
    if (parameter?.default !== undefined) return `type ${name} = ${parameter.default.getText()};`;
    const found = statements.find((item) => item.name?.text === name);
    if (found?.modifiers?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword))
      return `import type { ${name} } from ${JSON.stringify(fileName.replace(/\.d\.ts$/, '.js'))};`;
    if (found !== undefined) return found.getText();
  }
  return `interface ${name}<A = unknown, B = unknown, C = unknown> { readonly __${name}: [A, B, C] }`;
}

/** Dozens of programs share the same files, so each is parsed once. */
const parsed = new Map();

function compileText(text, file, options) {
  const path = file.replace(/[^/]+$/, 'compared-api.ts');
  const host = ts.createCompilerHost(options);
  const { getSourceFile, fileExists } = host;
  host.fileExists = (name) => name === path || fileExists(name);
  host.getSourceFile = (name, ...rest) => {
    if (name === path) return ts.createSourceFile(path, text, ts.ScriptTarget.ES2023, true);
    if (!parsed.has(name)) parsed.set(name, getSourceFile.call(host, name, ...rest));
    return parsed.get(name);
  };
  const program = ts.createProgram([path], { ...options, skipLibCheck: true }, host);
  return { program, source: program.getSourceFile(path) };
}

/**
 * Whether `now` is compatible with `before`. Functions that the user calls may accept more, and callbacks that the user
 * passes (`isTaken`) must not be required to do more.
 */
function fits(checker, before, now, isTaken = false) {
  const [old] = before.getCallSignatures();
  const [current] = now.getCallSignatures();
  if (!isTaken && old !== undefined && current !== undefined)
    return checker.isTypeAssignableTo(now, before) || canBeCalledAs(checker, old, current);
  if (checker.isTypeAssignableTo(before, now)) return true;
  if (before.isUnion() && now.isUnion())
    return before.types.every((type) => now.types.some((item) => fits(checker, type, item, isTaken)));
  if (checker.isArrayLikeType(before) && checker.isArrayLikeType(now)) {
    const [a, b] = [before, now].map((type) => checker.getIndexTypeOfType(type, ts.IndexKind.Number));
    return fits(checker, a, b, isTaken);
  }
  // An object may gain members. For a union, the same assignability would mean that it was narrowed.
  const isObject = (type) => (type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) !== 0;
  return isObject(before) && isObject(now) && checker.isTypeAssignableTo(now, before);
}

function canBeCalledAs(checker, before, now) {
  const required = now.parameters.filter(
    ({ valueDeclaration: it }) => !it.questionToken && !it.dotDotDotToken && !it.initializer,
  );
  if (required.length > before.parameters.length) return false;
  const typeOf = (parameter) => checker.getTypeOfSymbol(parameter);
  const takesAll = before.parameters.every((parameter, at) => {
    const current = now.parameters[at];
    return current !== undefined && checker.isTypeAssignableTo(typeOf(parameter), typeOf(current));
  });
  return takesAll && fits(checker, before.getReturnType(), now.getReturnType());
}
