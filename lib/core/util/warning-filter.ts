/** Lets each warning be logged once. */
export class WarningFilter {
  private readonly seen = new Set<unknown>();

  /** @param maxKeys - bounds memory and the log if the keys come from data, such as subjects */
  constructor(private readonly maxKeys = 200) {}

  /** True on the first call with this key. An owner with only one warning needs no key. */
  allows(key?: unknown): boolean {
    if (this.seen.has(key) || this.seen.size >= this.maxKeys) return false;
    this.seen.add(key);
    return true;
  }
}

/** Logs a warning once for each subject and topic. */
export type WarnOnce = (subject: string, topic: string, text: string) => void;

export function oncePerTopic(warn: (text: string) => void): WarnOnce {
  const warnings = new WarningFilter();
  return (subject, topic, text) => {
    if (warnings.allows(JSON.stringify([subject, topic]))) warn(text);
  };
}
