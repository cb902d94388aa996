const kept: object[] = [];

/**
 * Keeps one object of a class alive. Once a full collection finds none, V8 drops the layout of the class and the code that it
 * has optimized for it, so that a service would begin its next burst after a rest in the interpreter. Give it an object whose
 * fields hold their usual types and take no room.
 */
export function retainShape(example: object): void {
  kept.push(example);
}
