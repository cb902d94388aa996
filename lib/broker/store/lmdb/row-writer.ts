/** Where the parts of the store put their rows when a batch is made. */
export interface RowWriter {
  put(key: Buffer, row: Buffer): void;
  remove(key: Buffer): void;
}

/** A part of the store with writes for the next batch. */
export interface DirtyPart {
  /** Hands over every write since the last call. What it has handed over counts as written. */
  writeTo(writer: RowWriter): void;
}

/** Called when a part has something to write. */
export type MarkDirty = (part: DirtyPart) => void;
