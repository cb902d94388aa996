import { createReadStream } from 'node:fs';
import { errorText } from '../../core/errors/describe.js';
import { describeFileError, redactSecrets } from '../../core/errors/redact.js';
import { formatBytes } from '../../core/util/format.js';
import type { CliIo } from '../shared/cli-io.js';
import { UsageError } from '../shared/cli-io.js';

interface Input {
  /** Names the input in errors. */
  readonly source: string;
  readonly bytes: Buffer;
}

/** All events are validated before the first is sent, so the input has to fit in memory. */
const maxInputBytes = 64_000_000;

/**
 * Reads the argument, the file, or else standard input, which `-` also selects.
 * @throws UsageError
 */
export async function readInput(argument: string | undefined, file: string | undefined, io: CliIo): Promise<Input> {
  if (argument !== undefined && file !== undefined)
    throw new UsageError('pass the payload either as an argument or with --file, not both');
  if (argument?.startsWith("'") === true)
    throw new UsageError(
      "the argument is not valid JSON: it begins with a single quote, which Windows' cmd does not remove; nothing was " +
        String.raw`sent. In cmd, write it like "{\"id\":1}", or use --file`,
    );
  if (argument !== undefined && argument !== '-') return { source: 'the argument', bytes: Buffer.from(argument) };
  if (file !== undefined && file !== '-')
    return readStream(createReadStream(file), redactSecrets(file)).catch((error: unknown) => {
      if (error instanceof UsageError) throw error;
      // The payload itself may have been passed by mistake, and may hold secrets.
      const isPath = !/["{\n]/.test(file) && redactSecrets(file) === file;
      throw new UsageError(`--file cannot be read: ${isPath ? errorText(error) : describeFileError(file, error)}`);
    });
  const stdin = io.openStdin();
  if (stdin.isTTY === true && (argument ?? file) === undefined)
    throw new UsageError(`the payload is missing: pass JSON such as '{"id":1}', use --file, or pipe it in`);
  return readStream(stdin, 'standard input');
}

async function readStream(stream: AsyncIterable<Buffer>, source: string): Promise<Input> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of stream) {
    size += chunk.length;
    if (size > maxInputBytes)
      throw new UsageError(`${source} is larger than ${formatBytes(maxInputBytes)}; nothing was sent. Split it up`);
    chunks.push(chunk);
  }
  return { source, bytes: Buffer.concat(chunks) };
}
