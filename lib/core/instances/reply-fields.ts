/* Any client can publish on the discovery subject, so each field of a message is checked before it is used. */

export type Fields = Readonly<Record<string, unknown>>;

export const toFields = (value: unknown): Fields => (value ?? {}) as Fields;

export function hasTypes(texts: readonly unknown[], integers: readonly unknown[]): boolean {
  return texts.every((field) => typeof field === 'string') && integers.every(Number.isSafeInteger);
}

export function parseObject(data: Uint8Array): Record<string, unknown> {
  try {
    return { ...(JSON.parse(Buffer.from(data).toString('utf8')) as object) };
  } catch {
    return {};
  }
}
