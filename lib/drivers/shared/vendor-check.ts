/** The types that a member of another package's object can be checked for. */
const kinds = {
  'a function': (value: unknown) => typeof value === 'function',
  'an object': (value: unknown) => typeof value === 'object' && value !== null,
  'a number': (value: unknown) => typeof value === 'number',
} as const;

export type MemberKind = keyof typeof kinds;

export interface WrongMember {
  readonly name: string;
  readonly expected: MemberKind;
  readonly got: unknown;
}

/** The first member of another package's object that does not have the type a driver relies on. */
export function findWrongMember(members: Readonly<Record<string, MemberKind>>, owner: object): WrongMember | undefined {
  for (const [name, expected] of Object.entries(members)) {
    const got: unknown = Reflect.get(owner, name);
    if (!kinds[expected](got)) return { name, expected, got };
  }
  return undefined;
}
