// Test files share a worker, so a variable that one of them sets, such as DATABASE_URL, would reach the next one.
import { afterAll, vi } from 'vitest';

const original = { ...process.env };

afterAll(() => {
  vi.unstubAllEnvs();
  for (const name of Object.keys(process.env)) if (!(name in original)) Reflect.deleteProperty(process.env, name);
  Object.assign(process.env, original);
});
