/** The longest time a Node.js timer can wait (about 24.8 days); a longer one would fire at once. */
export const maxTimerMs = 2_147_483_647;

/** The largest int32: counts and whole seconds travel as int32 in the STAN protocol. */
export const maxInt32 = 2_147_483_647;

/** The longest whole number of seconds, in milliseconds, that fits a Node.js timer. */
export const maxWholeSecondsMs = 2_147_483_000;

/** The longest duration, in milliseconds, that a server can store: it counts int64 nanoseconds. */
export const maxInt64DurationMs = 9_000_000_000_000;

/**
 * The maximum subject length in bytes. The server disconnects a client whose protocol line exceeds 4096 bytes, and the
 * line also holds a prefix, a reply inbox and sizes.
 */
export const maxSubjectBytes = 2_048;

/** About three hundred years; times further out cannot be represented. */
export const maxDurationMs = 1e13;
