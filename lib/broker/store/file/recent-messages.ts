/** Copies of the latest messages of all channels, so that a subscriber that keeps up costs no query. */
export class RecentMessages {
  private readonly byChannel = new Map<object, Map<number, Uint8Array>>();
  private bytes = 0;

  add(channel: object, sequence: number, encoded: Uint8Array): void {
    if (this.bytes > maxBytes) this.clear();
    this.byChannel.getOrInsertComputed(channel, () => new Map()).set(sequence, new Uint8Array(encoded));
    this.bytes += encoded.length + overheadBytes;
  }

  get(channel: object, sequence: number): Uint8Array | undefined {
    return this.byChannel.get(channel)?.get(sequence);
  }

  clear(): void {
    this.byChannel.clear();
    this.bytes = 0;
  }
}

const maxBytes = 16 * 1024 * 1024;
/** Roughly what an array and its entry in the map take. */
const overheadBytes = 200;
