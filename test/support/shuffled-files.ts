import { createHash, randomInt } from 'node:crypto';
import type { TestSpecification } from 'vitest/node';
import { BaseSequencer } from 'vitest/node';

/**
 * `TEST_SHUFFLE=random` shuffles the files of each project, and `TEST_SHUFFLE=17` repeats an order. Vitest's own shuffle
 * mixes the projects, so that files would seldom share a worker, and what one leaves behind would stay unnoticed.
 */
export default class ShuffledFiles extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const wanted = process.env['TEST_SHUFFLE'];
    const seed = wanted === 'random' ? randomInt(1_000_000) : wanted;
    this.ctx.logger.log(`Files are shuffled; repeat the order with TEST_SHUFFLE=${seed}`);
    const toSortKey = ({ project, moduleId }: TestSpecification): string => {
      const path = moduleId.slice(project.config.root.length);
      return `${project.name} ${createHash('sha1').update(`${seed} ${path}`).digest('hex')}`;
    };
    return files.toSorted((a, b) => toSortKey(a).localeCompare(toSortKey(b)));
  }
}
