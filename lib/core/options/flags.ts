/** The type of a flag's value. A `switch` has no value, or `=true` or `=false`. */
export type FlagKind = 'text' | 'secret' | 'file' | 'number' | 'duration' | 'size' | 'switch';

/** The flag that sets an option from the command line. */
export interface FlagDefinition {
  readonly kind: FlagKind;
  /** The flag's name and aliases. */
  readonly names: readonly [string, ...string[]];
  /** The placeholder for the value in the help text, if not the default for its kind. */
  readonly value?: string;
  /** The allowed values, in uppercase. */
  readonly oneOf?: readonly string[];
  readonly help: string;
}

export interface DeclaredFlag extends FlagDefinition {
  /** The name of the option. */
  readonly option: string;
}

const declaredFlags = Symbol('declaredFlags');

interface GroupWithFlags {
  [declaredFlags]?: readonly DeclaredFlag[];
}

/** Lets a flag of the `nestjs-stan server` command set this option. */
export function Flag(definition: FlagDefinition): PropertyDecorator {
  return (prototype: GroupWithFlags, option) => {
    // Copy the list, so that a subclass does not change its parent's.
    prototype[declaredFlags] = [...(prototype[declaredFlags] ?? []), { ...definition, option: String(option) }];
  };
}

/** The flags of a group's options, in the order in which they are declared. */
export function getFlags(group: new () => object): readonly DeclaredFlag[] {
  return (group.prototype as GroupWithFlags)[declaredFlags] ?? [];
}
