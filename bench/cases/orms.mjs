// The whole service on each ORM in the fast set-up. A `--control` runs with default options, which every release has.
import { orms } from '../clients/orms.mjs';
import { own } from '../harness/run-case.mjs';
import { runService } from '../harness/run-service.mjs';

const service = { implementation: 'inbox', size: 3_000 };

export default Object.keys(orms).map((name) => ({
  name: `orms/${name.toLowerCase()}`,
  title: `${name} in the fast set-up`,
  rows: ['totalCpuMicros', 'nodeCpuMicros', 'databaseCpuMicros', 'perSecond'].map((metric) => ({ metric })),
  rounds: 3,
  warmUp: false,
  timeoutSeconds: 600,
  onlyByName: true,
  setup: runService('jetstream', { [own]: { ...service, library: `pipelined ${name}`, controlLibrary: name } }),
}));
