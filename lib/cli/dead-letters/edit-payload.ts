import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { errorText } from '../../core/errors/describe.js';
import type { CliIo } from '../shared/cli-io.js';
import { CommandError, UsageError } from '../shared/cli-io.js';
import { readVariable } from '../../core/environment/environment.js';

/** An edited payload. Its file is kept until `discard()`, so a failed replay does not lose the user's edits. */
export interface EditedPayload {
  readonly file: string;
  /**
   * The new payload.
   * @throws CommandError if the payload was JSON and the edited text is not
   */
  toBytes(): Buffer;
  discard(): Promise<void>;
}

/**
 * Opens a payload in the user's editor and resolves when the editor exits. JSON is pretty-printed for editing, must
 * still be valid afterwards, and is sent compact.
 * @throws CommandError if nothing was changed
 */
export async function editPayload(payload: Buffer, { env }: Pick<CliIo, 'env'>): Promise<EditedPayload> {
  const editor = readVariable(env, 'VISUAL') ?? readVariable(env, 'EDITOR');
  if (editor === undefined || editor.trim() === '')
    throw new UsageError('--edit needs an editor: set EDITOR, as to "vi"');
  const text = payload.toString('utf8');
  if (!Buffer.from(text).equals(payload)) throw new CommandError('the payload is no text, so it cannot be edited');
  const value = parse(text);
  // Editors append a trailing newline.
  const shown = `${value === undefined ? text : layOut(text, value)}\n`;
  const folder = await mkdtemp(join(tmpdir(), 'nestjs-stan-'));
  const discard = (): Promise<void> => rm(folder, { recursive: true, force: true });
  try {
    const file = join(folder, value === undefined ? 'payload.txt' : 'payload.json');
    await writeFile(file, shown, { mode: 0o600 });
    const saved = await savedBy(editor, file);
    if (saved === shown) throw new CommandError('nothing was changed, so nothing was sent; replay it without --edit');
    const toBytes = (): Buffer => Buffer.from(value === undefined ? saved.replace(/\n$/, '') : compactJson(saved));
    return { file, toBytes, discard };
  } catch (error) {
    await discard();
    throw error;
  }
}

async function savedBy(editor: string, file: string): Promise<string> {
  // EDITOR may include arguments ("code --wait"), so run it through a shell, as git does.
  const child = spawn('/bin/sh', ['-c', `${editor} "$1"`, editor, file], { stdio: 'inherit' });
  const [code] = (await once(child, 'exit')) as [number | null];
  if (code !== 0) throw new CommandError(`the editor ended with ${String(code)}; nothing was sent`);
  // Some editors prepend a byte order mark.
  return (await readFile(file, 'utf8')).replace(/^\uFEFF/, '');
}

function compactJson(saved: string): string {
  try {
    JSON.parse(saved);
  } catch (cause) {
    throw new CommandError(`what was saved is no JSON, as the payload was: ${errorText(cause)}; nothing was sent`, {
      cause,
    });
  }
  return compact(saved);
}

/** Pretty-prints only if that is lossless: JavaScript cannot distinguish 1.0 from 1, or large 64-bit integers. */
function layOut(text: string, value: unknown): string {
  return JSON.stringify(value) === compact(text) ? JSON.stringify(value, undefined, 2) : text;
}

/** Removes insignificant whitespace from JSON. */
function compact(json: string): string {
  return json.replace(/("(?:[^"\\]+|\\.)*")|\s+/g, '$1');
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    return undefined;
  }
}
