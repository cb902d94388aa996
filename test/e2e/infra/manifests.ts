import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { StatefulSet } from 'kubernetes-types/apps/v1.js';
import type { ConfigMap, Container, Secret } from 'kubernetes-types/core/v1.js';
import { parse, parseAllDocuments } from 'yaml';

const infra = join(import.meta.dirname, '../../../infra');

export interface Manifest {
  readonly file: string;
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly [field: string]: unknown;
}

/** All objects of `infra/k8s/`. */
export function readManifests(): Manifest[] {
  return readdirSync(join(infra, 'k8s'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.yaml'))
    .flatMap((file) => parseManifests(file, readFileSync(join(infra, 'k8s', file), 'utf8')));
}

/** Parses one file. A duplicate key is an error. */
export function parseManifests(file: string, text: string): Manifest[] {
  return parseAllDocuments(text).map((document) => {
    if (document.errors[0]) throw document.errors[0];
    return { file, ...(document.toJS() as Omit<Manifest, 'file'>) } as Manifest;
  });
}

export function statefulSet(name: string): StatefulSet {
  const found = readManifests().find((manifest) => manifest.kind === 'StatefulSet' && manifest.metadata.name === name);
  if (!found) throw new Error(`there is no StatefulSet ${name} in infra/k8s`);
  return found as unknown as StatefulSet;
}

/** The only container of a stateful set. */
export function getContainer(name: string): Container {
  const containers = statefulSet(name).spec?.template.spec?.containers ?? [];
  if (containers.length !== 1) throw new Error(`${name} has ${containers.length} containers`);
  return containers[0]!;
}

/**
 * The variables of a workload's first pod, with references resolved as the kubelet does.
 * @param files - the files of `infra/k8s/` that are applied besides the workload's own
 */
export function resolveEnvironment(workload: Manifest, files: readonly string[] = []): Record<string, string> {
  const applied = readManifests().filter(({ file }) => file === workload.file || files.includes(file));
  const find = (kind: string, name?: string) => applied.find((it) => it.kind === kind && it.metadata.name === name);
  const { envFrom = [], env = [] } = (workload as unknown as StatefulSet).spec!.template.spec!.containers[0]!;
  const variables: Record<string, string> = {};
  for (const { configMapRef } of envFrom) {
    const map = find('ConfigMap', configMapRef?.name) as ConfigMap | undefined;
    if (!map && !configMapRef?.optional) throw new Error(`there is no ConfigMap ${configMapRef?.name}`);
    Object.assign(variables, map?.data);
  }
  for (const { name, value = '', valueFrom: { fieldRef, secretKeyRef } = {} } of env) {
    if (fieldRef) variables[name] = `${workload.metadata.name}-0`;
    else if (secretKeyRef) {
      const secret = find('Secret', secretKeyRef.name) as Secret | undefined;
      variables[name] = secret?.stringData?.[secretKeyRef.key] ?? `no ${secretKeyRef.key} in the secret`;
    } else variables[name] = value;
  }
  return variables;
}

/** A service of `infra/docker-compose.yml`. */
export interface ComposeService {
  readonly image?: string;
  readonly build?: object;
  readonly healthcheck?: { readonly test: readonly string[] };
  readonly command?: string | readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly stop_grace_period?: string;
  readonly volumes?: readonly string[];
  readonly profiles?: readonly string[];
  readonly networks?: { readonly default: { readonly aliases: readonly string[] } };
  readonly ports?: readonly string[];
  readonly depends_on?: Readonly<Record<string, unknown>>;
}

/** Parses `infra/docker-compose.yml`, with anchors resolved. */
export function readCompose(): { readonly services: Readonly<Record<string, ComposeService>> } {
  return parse(readFileSync(join(infra, 'docker-compose.yml'), 'utf8'), { merge: true }) as ReturnType<
    typeof readCompose
  >;
}

/** The text of a file of `infra/`. */
export function readInfra(file: string): string {
  return readFileSync(join(infra, file), 'utf8');
}
