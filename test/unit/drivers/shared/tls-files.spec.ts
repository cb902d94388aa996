import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { withTlsFiles } from '../../../../lib/drivers/shared/tls-files.js';
import { makeCertificate } from '../../../support/certificate.js';
import type { Certificate } from '../../../support/certificate.js';
import { nextTurn } from '../../../support/wait.js';

const servers = ['tls://127.0.0.1:4222'];
const read = ({ cert, key }: Certificate) => ({ cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') });

describe('withTlsFiles', () => {
  it('keeps the previous certificate until both renewed files are in place', async ({ skip }) => {
    skip(process.platform === 'win32', 'Windows has no openssl');
    const [files, renewed] = [makeCertificate(), makeCertificate()];
    const first = read(files);
    const tls = withTlsFiles(servers, { certFile: files.cert, keyFile: files.key });
    const readAfter = async (change: () => void) => {
      change();
      await nextTurn();
      return { ...tls };
    };
    expect(await readAfter(() => rmSync(files.cert))).toEqual(first);
    expect(await readAfter(() => writeFileSync(files.cert, ''))).toEqual(first);
    expect(await readAfter(() => copyFileSync(renewed.cert, files.cert))).toEqual(first);
    expect(await readAfter(() => copyFileSync(renewed.key, files.key))).toEqual(read(renewed));
  });

  it('uses the given contents if the file is gone', () => {
    expect({ ...withTlsFiles(servers, { ca: 'read at the start', caFile: '/no/such/ca.pem' }) }).toEqual({
      ca: 'read at the start',
    });
  });

  it('names the option if a file has never been readable', () => {
    expect(() => withTlsFiles(servers, { caFile: '/no/such/ca.pem' })).toThrow(/cannot be read.*connection.tls.caFile/);
  });
});
