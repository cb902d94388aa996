import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';

/**
 * The project root. It is searched upwards, because the compiled files are one folder deeper than their sources.
 * @throws Error if the page's files are not found
 */
export function projectFolder(): string {
  let folder = import.meta.dirname;
  while (!existsSync(join(folder, 'sample-app', 'playground', 'page', 'index.html'))) {
    if (dirname(folder) === folder)
      throw new Error('cannot find sample-app/playground/page: start the shop from its repository');
    folder = dirname(folder);
  }
  return folder;
}
