import { join } from 'node:path';
import ts from 'typescript';
import type { Manifest } from './manifests.js';

/**
 * The Kubernetes schema as TypeScript types, generated from its OpenAPI description. The compiler rejects unknown,
 * mistyped and missing fields in an object literal at any depth.
 */
const typesOf: Readonly<Record<string, string>> = {
  'v1 ConfigMap': 'core/v1',
  'v1 Secret': 'core/v1',
  'v1 Service': 'core/v1',
  'apps/v1 Deployment': 'apps/v1',
  'apps/v1 StatefulSet': 'apps/v1',
  'policy/v1 PodDisruptionBudget': 'policy/v1',
};

/** Custom resources, which the Kubernetes schema does not cover. */
const ofOthers = new Set(['keda.sh/v1alpha1 ScaledObject']);

/** Returns one line per schema violation. */
export function findViolations(manifests: readonly Manifest[]): string[] {
  const program = ts.createProgram({
    rootNames: [fileName],
    options: {
      strict: true,
      exactOptionalPropertyTypes: true,
      noEmit: true,
      types: [],
      lib: ['lib.es2023.d.ts'],
      skipLibCheck: true,
      target: ts.ScriptTarget.ES2023,
      module: ts.ModuleKind.ESNext,
      moduleResolution: ts.ModuleResolutionKind.Bundler,
    },
    host: hostWith(sourceOf(manifests)),
  });
  const unknown = manifests
    .filter((manifest) => !typesOf[keyOf(manifest)] && !ofOthers.has(keyOf(manifest)))
    .map((manifest) => `${describe(manifest)}: no schema`);
  const diagnostics = [...program.getSyntacticDiagnostics(), ...program.getSemanticDiagnostics()];
  return [...unknown, ...diagnostics.map((diagnostic) => textOf(diagnostic))];
}

const fileName = join(import.meta.dirname, 'manifests-as-types.ts');

function sourceOf(manifests: readonly Manifest[]): string {
  const lines = manifests.flatMap(({ file, ...object }, index) => {
    const types = typesOf[keyOf(object)];
    if (types === undefined) return [];
    const type = `import('kubernetes-types/${types}').${object.kind}`;
    return [
      `// ${file} ${object.kind} ${object.metadata.name}`,
      `export const object${index}: ${type} = ${JSON.stringify(object, null, 1)};`,
    ];
  });
  return lines.join('\n');
}

/** Caches the Kubernetes and built-in type declarations between calls. */
const parsed = new Map<string, ts.SourceFile | undefined>();

function hostWith(source: string): ts.CompilerHost {
  const host = ts.createCompilerHost({});
  const read = host.getSourceFile.bind(host);
  return {
    ...host,
    fileExists: (name) => name === fileName || host.fileExists(name),
    getSourceFile: (name, options) => {
      if (name === fileName) return ts.createSourceFile(name, source, options);
      if (!parsed.has(name)) parsed.set(name, read(name, options));
      return parsed.get(name);
    },
  };
}

function textOf({ file, start, messageText }: ts.Diagnostic): string {
  const text = ts.flattenDiagnosticMessageText(messageText, ' ');
  if (!file || start === undefined) return text;
  const before = file.text.slice(0, start).split('\n');
  const object = before.findLast((line) => line.startsWith('// ')) ?? '';
  return `${object.slice(3)}: ${file.text.split('\n')[before.length - 1]?.trim() ?? ''}: ${text}`;
}

function keyOf({ apiVersion, kind }: Pick<Manifest, 'apiVersion' | 'kind'>): string {
  return `${apiVersion} ${kind}`;
}

function describe({ file, kind, metadata }: Manifest): string {
  return `${file} ${kind} ${metadata.name}`;
}
