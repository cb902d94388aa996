/**
 * The real timer functions, captured at load time. Socket and file I/O use them, so that a test with fake timers does
 * not stop the broker.
 */
export const { clearTimeout, performance, setImmediate, setTimeout } = globalThis;
export const nextTick = process.nextTick.bind(process);
