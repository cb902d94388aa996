const kept: object[] = [];

/**
 * Keeps one instance of a class alive. When a full GC finds none, V8 drops the hidden class and its optimized code, so
 * the first burst after an idle period would run in the interpreter: a fifth more CPU time with a `ValidationPipe`.
 * Pass a small object whose fields have their usual types.
 */
export function retainShape(example: object): void {
  kept.push(example);
}
