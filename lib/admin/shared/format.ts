/** Drops the milliseconds of an ISO 8601 time. */
export function formatTime(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z');
}

export function toIsoTime(ms: number): string {
  return new Date(ms).toISOString();
}
