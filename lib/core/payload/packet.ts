/** What Nest's serializers and deserializers return. */
interface Packet {
  readonly pattern: unknown;
  readonly data: unknown;
  readonly metadata?: unknown;
}

const packetFields: ReadonlySet<string> = new Set(['pattern', 'data', 'id', 'metadata', 'headers']);

export function hasPatternAndData(value: unknown): value is Packet {
  return typeof value === 'object' && value !== null && 'pattern' in value && 'data' in value;
}

/** Distinguishes a packet from a message that happens to have its fields: a packet names the subject, or has nothing else. */
export function isPacket(subject: string, value: Packet): boolean {
  return value.pattern === subject || Object.keys(value).every((field) => packetFields.has(field));
}
