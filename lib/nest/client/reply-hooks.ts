/**
 * Returns the function that converts a client's replies with its hook. It leaves them unchanged if a subclass adds a
 * method or overrides `send()` or `sendAsync()`, since that method may call the hook, which would convert a reply twice.
 */
export function bindReplyHook(
  client: object,
  base: object,
  hook: 'serializeResponse' | 'serializeError',
  warn: (text: string) => void,
): (value: unknown) => unknown {
  const getHook = (owner: object) => Reflect.get(owner, hook) as (value: unknown) => unknown;
  const isAdded = (name: string): boolean => !(name in base) && name !== 'onDispatchHook';
  const hasOwnMethod = (): boolean => {
    const method = listMethods(client, base).find((name) => name === 'send' || name === 'sendAsync' || isAdded(name));
    if (method !== undefined && getHook(client) !== getHook(base))
      warn(
        `${client.constructor.name} has its own ${method}(), so ClientStan does not call its ${hook}(); ` +
          `convert replies in your methods and rename ${hook}(), or move ${method}() out of the class`,
      );
    return method !== undefined;
  };
  if (hasOwnMethod()) return (value) => value;
  // The fields of a subclass, such as arrow functions, do not exist until its constructor has run.
  let isSkipped: boolean | undefined;
  return (value) => {
    isSkipped ??= hasOwnMethod();
    return isSkipped ? value : getHook(client).call(client, value);
  };
}

/** The names of the functions that an object has, or inherits from a prototype below `base`. */
function listMethods(object: object | null, base: object): string[] {
  if (object === null || object === base) return [];
  const members = Object.entries(Object.getOwnPropertyDescriptors(object));
  const methods = members.filter(([, { value }]) => typeof value === 'function').map(([name]) => name);
  return [...methods, ...listMethods(Object.getPrototypeOf(object) as object | null, base)];
}
