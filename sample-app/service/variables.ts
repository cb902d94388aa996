/** Reads an environment variable without the whitespace and quotes that env files leave; `undefined` if it is empty. */
export function readVariable(env: NodeJS.ProcessEnv, name: string): string | undefined {
  const text = env[name]?.trim() ?? '';
  const [, double, single] = /^(?:"([^"]*)"|'([^']*)')$/.exec(text) ?? [];
  return (double ?? single ?? text).trim() || undefined;
}

/** @throws Error that names the variable if it is not a port */
export function readPort(env: NodeJS.ProcessEnv, name: string, otherwise: number): number {
  return toWholeNumber(name, readVariable(env, name) ?? String(otherwise), 0, 65_535);
}

/** @throws Error that names the setting if it is not a whole number within the limits */
export function toWholeNumber(name: string, given: string, least: number, most: number): number {
  const value = Number(given);
  if (/^\s*\d+\s*$/.test(given) && value >= least && value <= most) return value;
  throw new Error(`${name} must be a whole number from ${least} to ${most}, got '${given}'`);
}

/** JetStream if `NATS_DRIVER` or its alias `BROKER` names it, and otherwise STAN. */
export function readDriver(env: NodeJS.ProcessEnv): 'stan' | 'jetstream' {
  const names = ['NATS_DRIVER', 'BROKER'].map((variable) => {
    const name = (readVariable(env, variable) ?? 'stan').toLowerCase();
    if (name === 'stan' || name === 'jetstream') return name;
    throw new Error(`${variable} must be stan or jetstream, got '${name}'`);
  });
  return names.includes('jetstream') ? 'jetstream' : 'stan';
}
