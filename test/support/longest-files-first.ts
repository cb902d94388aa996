/**
 * Starts the longest files of each project first, so that they do not run alone at the end. The files of a project stay
 * together, since Vitest reuses a worker only if the next file has the same project. End-to-end projects have only a few
 * long files, so they come first.
 */
import type { TestSpecification } from 'vitest/node';
import { BaseSequencer } from 'vitest/node';

/**
 * Files that take over 25 seconds on two cores; each run lists its slowest files. Those that need much CPU time are spread
 * over the list, so that they do not all run beside the fault tests with short timeouts.
 */
const longest = [
  'test/faults/exactly-once-under-kills.spec.ts',
  'test/e2e/sample-app/crashes.real.spec.ts',
  'test/e2e/sample-app/crashes.spec.ts',
  'test/e2e/sample-app/jetstream.real.spec.ts',
  'test/e2e/course/course.spec.ts',
  'test/e2e/sample-app/page.spec.ts',
  'test/e2e/sample-app/npm-start.spec.ts',
  'test/stores/stores.spec.ts',
  'test/faults/matrix/matrix.real.spec.ts',
  'test/faults/migrate/whole-move.restarts.real.spec.ts',
  'test/faults/fail-over.real.spec.ts',
  'test/faults/delayed-events-release.real.spec.ts',
  'test/faults/migrate/positions.real.spec.ts',
  'test/faults/reconnects.spec.ts',
  'test/e2e/demos/demos.spec.ts',
  'test/e2e/dashboard/page.real.spec.ts',
  'test/contract/jetstream/reconfigured-online.spec.ts',
  'test/faults/single-active.spec.ts',
  'test/contract/admin/advice.spec.ts',
  'test/faults/killed-command-lock.real.spec.ts',
  'test/contract/event-store/mongodb.real.spec.ts',
  'test/faults/migrate/live-move.real.spec.ts',
  'test/unit/models/ordinary-days.spec.ts',
  'test/unit/models/bad-days.spec.ts',
  'test/e2e/sample-app/counting.spec.ts',
  'test/contract/jetstream/reconfigured-offline.spec.ts',
  'test/faults/jetstream-consumers.real.spec.ts',
  'test/faults/delayed-events.spec.ts',
  'test/faults/resume.spec.ts',
  'test/contract/redelivery.spec.ts',
  'test/faults/waiting-stream.real.spec.ts',
];

const rankOf = ({ moduleId }: TestSpecification): number => {
  const rank = longest.findIndex((name) => moduleId.endsWith(`/${name}`));
  return rank === -1 ? longest.length : rank;
};

const isEndToEnd = ({ project }: TestSpecification): boolean => project.name.startsWith('e2e');

export default class LongestFilesFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return (await super.sort(files)).sort(
      (left, right) =>
        Number(isEndToEnd(right)) - Number(isEndToEnd(left)) ||
        left.project.name.localeCompare(right.project.name) ||
        rankOf(left) - rankOf(right),
    );
  }
}
