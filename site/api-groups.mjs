// A typedoc plugin: lists the main entry point under the headings of lib/index.ts, instead of by kind.
import { readFileSync } from 'node:fs';
import { Converter, ReflectionGroup } from 'typedoc';

export function load(app) {
  // The low priority makes it run after typedoc's own grouping.
  app.converter.on(Converter.EVENT_RESOLVE_END, ({ project }) => regroup(project.getChildByName('index')), -1_000);
}

function regroup(module) {
  const source = readFileSync(new URL('../lib/index.ts', import.meta.url), 'utf8');
  const sections = [...source.matchAll(/^\/\/ (.+)\n((?:export [^;]+;\n)+)/gm)];
  module.groups = sections.map(([, title, statements]) => {
    const names = statements.replaceAll(/from '.+'|\/\*\*.+\*\/|\w+ as /g, '').match(/\w+/g);
    const group = new ReflectionGroup(title, module);
    group.children = names.flatMap((name) => module.children.filter((child) => child.name === name));
    return group;
  });
  const missing = module.children.find((child) => !module.groups.some((group) => group.children.includes(child)));
  if (missing !== undefined) throw new Error(`lib/index.ts exports ${missing.name} under no heading`);
}
