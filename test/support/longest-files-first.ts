/**
 * Starts the longest files of each project first, so that they do not run alone at the end. The files of a project stay
 * together, since Vitest reuses a worker only if the next file has the same project. End-to-end and fault projects have
 * the longest files, so they come first.
 */
import type { TestSpecification } from 'vitest/node';
import { BaseSequencer } from 'vitest/node';
import { readModuleTags } from './module-tags.js';

const hasLongFiles = ({ project }: TestSpecification): boolean => /^(e2e|faults)/.test(project.name);

export default class LongestFilesFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const first = new Set(files.filter(({ moduleId }) => readModuleTags(moduleId).includes('starts-first')));
    return (await super.sort(files)).sort(
      (left, right) =>
        Number(hasLongFiles(right)) - Number(hasLongFiles(left)) ||
        left.project.name.localeCompare(right.project.name) ||
        Number(first.has(right)) - Number(first.has(left)),
    );
  }
}
