import type { MessageBlock } from './message-block.js';

const maxBlocks = 64;
/** Larger ones hold a single message, which is not worth its memory. */
const maxBytes = 64 * 1_024;

/** The blocks that were last read from the file, of all channels: the next read mostly wants the next message. */
export class BlockCache {
  /** The one used last comes first. */
  private readonly blocks: MessageBlock[] = [];

  find(channel: number, sequence: number): MessageBlock | undefined {
    const index = this.blocks.findIndex((block) => block.channel === channel && block.has(sequence));
    const found = this.blocks[index];
    if (found !== undefined && index > 0) {
      this.blocks.splice(index, 1);
      this.blocks.unshift(found);
    }
    return found;
  }

  add(block: MessageBlock): void {
    if (block.byteLength > maxBytes) return;
    this.blocks.unshift(block);
    if (this.blocks.length > maxBlocks) this.blocks.pop();
  }

  clear(): void {
    this.blocks.length = 0;
  }
}
