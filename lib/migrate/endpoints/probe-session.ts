import type { Driver } from '../../core/driver/driver.js';
import type { StanEndpoint } from './endpoints.js';
import { createProbeClientId } from './tool-names.js';

/** Runs `work` in a short, read-only session on STAN. */
export async function withProbeSession<Result>(
  stan: StanEndpoint,
  work: (session: Driver) => Result | Promise<Result>,
): Promise<Result> {
  const session = await stan.open(createProbeClientId());
  try {
    return await work(session);
  } finally {
    await session.close();
  }
}
