// @module-tag slow
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { editPayload } from '../../../../lib/cli/dead-letters/edit-payload.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';

const edit = async (payload: string, editor: string) => {
  const edited = await editPayload(Buffer.from(payload), { env: { EDITOR: editor } });
  try {
    return edited.toBytes().toString();
  } finally {
    await edited.discard();
  }
};

describe('an edited payload', () => {
  it('is rejected without parsing if the file is far larger than the server accepts', async () => {
    const edited = await editPayload(Buffer.from('{}'), { env: { EDITOR: 'printf %01000d 0 >' } }, 100);
    expect(() => edited.toBytes()).toThrow('the edited file has 1000 bytes, but the server accepts 100');
    await edited.discard();
  });

  it.each([
    ['{"name":"a b","seats":[1,2]}', '{"name":"c","seats":[1,2]}'],
    ['{"name":"a b","id":9007199254740993,"price":1.0}', '{"name":"c","id":9007199254740993,"price":1.0}'],
    ['{ "name": "a b", "say": "\\"  \\\\" }', '{"name":"c","say":"\\"  \\\\"}'],
    ['\uFEFF{"name":"a b"}', '{"name":"c"}'],
    ['a b', 'c'],
    ['a b\n', 'c\n'],
  ])('differs from the original only in the edited parts: %j', async (payload, edited) => {
    expect(await edit(payload, 'sed -i s/a.b/c/')).toBe(edited);
  });

  it.each(['{"id":1}', '{"id":1.0}', 'a', 'a\n'])(
    '%j counts as unchanged if the editor only adds a final newline',
    async (payload) => {
      await expect(edit(payload, "sed -i -e '$a\\'")).rejects.toThrow('nothing was changed');
    },
  );

  it('is rejected if it was saved as Latin-1, and the file is kept', async () => {
    const editor = String.raw`printf '{"name":"M\374ller"}' >`;
    const edited = await editPayload(Buffer.from('{"id":1}'), { env: { EDITOR: editor } });
    expect(() => edited.toBytes()).toThrow('not valid UTF-8');
    await expect(readFile(edited.file, 'latin1')).resolves.toBe('{"name":"Müller"}');
    await edited.discard();
  });

  it('is pretty-printed for the editor if it is JSON', async () => {
    await expect(edit('{"id":1,"name":"a"}', 'grep -q \'^  "id": 1,$\'')).rejects.toThrow('nothing was changed');
  });

  it('is rejected with the position of a JSON syntax error, and the file is kept', async () => {
    const edited = await editPayload(Buffer.from('{"id":1}'), { env: { EDITOR: 'sed -i s/1/1,/' } });
    expect(() => edited.toBytes()).toThrow(/not valid JSON, unlike the original: .*position \d+/);
    await expect(readFile(edited.file, 'utf8')).resolves.toBe('{\n  "id": 1,\n}\n');
    await edited.discard();
    await expect(readFile(edited.file)).rejects.toThrow('ENOENT');
  });
});

describe('the editor', () => {
  /** Node starts a Windows command with the program in `comspec`. This returns its path, where no file exists yet. */
  async function pretendWindows(): Promise<string> {
    const folder = await mkdtemp(join(tmpdir(), 'comspec-'));
    const { platform } = process;
    cleanUpAfterTest(() => {
      Object.defineProperty(process, 'platform', { value: platform });
      vi.unstubAllEnvs();
      return rm(folder, { recursive: true });
    });
    Object.defineProperty(process, 'platform', { value: 'win32' });
    vi.stubEnv('comspec', join(folder, 'shell'));
    return join(folder, 'shell');
  }

  it.each([
    ['is not installed', 'no-such-editor --wait', 'the editor "no-such-editor --wait" was not found: set EDITOR'],
    ['fails', 'false', 'the editor "false" exited with code 1; nothing was sent'],
  ])('is named in the error if it %s', async (_condition, editor, message) => {
    await expect(edit('a', editor)).rejects.toMatchObject({
      name: 'CommandError',
      message: expect.stringContaining(message),
    });
  });

  it('is to be corrected in VISUAL if that variable has named it', async () => {
    const env = { VISUAL: 'no-such-editor', EDITOR: 'true' };
    await expect(editPayload(Buffer.from('a'), { env })).rejects.toThrow('was not found: set VISUAL');
  });

  it("on Windows, runs in the system's shell, with its arguments and the quoted file", async () => {
    // Writes its command line into the file that the line names.
    const script = '#!/bin/sh\nfile=${2#*\\"}\nprintf %s "$2" >"${file%\\"}"';
    await writeFile(await pretendWindows(), script, { mode: 0o755 });
    expect(await edit('a', 'an-editor --wait')).toMatch(/^an-editor --wait ".+payload\.txt"$/);
  });

  it('is reported without a stack if its shell cannot start', async () => {
    await pretendWindows();
    await expect(edit('a', 'an-editor')).rejects.toMatchObject({
      name: 'CommandError',
      message: expect.stringMatching(/^cannot start the editor "an-editor": .*ENOENT/),
    });
  });
});
