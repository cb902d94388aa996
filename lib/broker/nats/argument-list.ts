import { StringCache } from '../base/strings.js';

const space = 32;
const tab = 9;
const maxSizeDigits = 9;
/** No operation takes this many arguments; further ones are ignored. */
const maxArguments = 5;

/** The arguments of one control line, as positions in its buffer: nothing is copied before it is asked for. */
export class ArgumentList {
  private buffer: Buffer = Buffer.alloc(0);
  private readonly starts: number[] = Array<number>(maxArguments).fill(0);
  private readonly ends: number[] = Array<number>(maxArguments).fill(0);
  private readonly memo = new StringCache('latin1');
  /** Capped at five. */
  count = 0;

  /** Parses the arguments in a range of a buffer, replacing the previous ones. */
  read(buffer: Buffer, from: number, end: number): this {
    this.buffer = buffer;
    this.count = 0;
    let start = -1;
    for (let i = from; i < end && this.count < maxArguments; i += 1) {
      const byte = buffer[i];
      if (byte === space || byte === tab) {
        if (start >= 0) this.add(start, i);
        start = -1;
      } else if (start < 0) {
        start = i;
      }
    }
    if (start >= 0 && this.count < maxArguments) this.add(start, end);
    return this;
  }

  private add(start: number, end: number): void {
    this.starts[this.count] = start;
    this.ends[this.count] = end;
    this.count += 1;
  }

  /** The argument at `index`, as latin1 text. */
  text(index: number): string {
    return this.memo.read(this.buffer, this.starts[index] ?? 0, this.ends[index] ?? 0);
  }

  /** The decimal number at `index`; -1 if it is none or has more than nine digits. */
  size(index: number): number {
    const start = this.starts[index] ?? 0;
    const end = this.ends[index] ?? 0;
    if (end - start > maxSizeDigits) return -1;
    let value = 0;
    for (let i = start; i < end; i += 1) {
      const digit = (this.buffer[i] ?? 0) - 48;
      if (digit < 0 || digit > 9) return -1;
      value = value * 10 + digit;
    }
    return value;
  }
}
