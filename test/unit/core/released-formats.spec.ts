// @module-tag slow
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { encodeCronEvent, parseCronEvent } from '../../../lib/core/cron/cron-event.js';
import { parseSchedules } from '../../../lib/core/cron/stored-schedules.js';
import { describeUnreadable, readMarker, toEntry } from '../../../lib/admin/dead-letters/dead-letter-entry.js';
import { EventView } from '../../../lib/admin/shared/event-view.js';
import { DeadLetterAssembler, parseDeadLetterReference } from '../../../lib/core/dead-letters/dead-letter-parts.js';
import type { DeadLetter } from '../../../lib/core/dead-letters/dead-letter.js';
import { decodePayload, originalHeaderText, parseDeadLetter } from '../../../lib/core/dead-letters/dead-letter.js';
import { newerPausesVersion, parsePauses } from '../../../lib/core/instances/pauses.js';
import { parseSubscriptionRecord } from '../../../lib/core/instances/subscription-record.js';
import { decodeHeaders } from '../../../lib/core/payload/headers.js';

const read = (file: string) =>
  JSON.parse(readFileSync(join(import.meta.dirname, '../../released', file), 'utf8')) as unknown;
const headers1 = read('headers/1.json') as { text: string; headers: Record<string, string> };
const letters1 = read('dead-letters/1.json') as DeadLetter[];
const large2 = read('dead-letters/2.json') as { parts: object[]; reference: object; deadLetter: DeadLetter };
const marks1 = read('done-marks/1.json') as { sequence: number; action: string }[];
const pauses1 = read('pauses/1.json') as { paused: object[] };
const toBytes = (value: object) => Buffer.from(JSON.stringify(value));

describe('dead letters written by an earlier release', () => {
  it.each(letters1.map((deadLetter) => [`${deadLetter.subject} of ${deadLetter.handler}`, deadLetter] as const))(
    'are parsed completely: %s',
    (_title, deadLetter) => {
      expect(parseDeadLetter(toBytes(deadLetter))).toEqual(deadLetter);
    },
  );

  it('return the original bytes and headers', () => {
    const binary = letters1.find(({ subject }) => subject === 't:binary')!;
    expect(decodePayload(binary.payload)).toEqual(Buffer.from([255, 0, 123, 254]));
    const withHeaders = letters1.find(({ subject }) => subject === 't:headers')!;
    expect(originalHeaderText(withHeaders)).toBe(headers1.text);
  });

  it('are joined if they are stored in parts', () => {
    const assembler = new DeadLetterAssembler();
    const joined = large2.parts.flatMap(
      (part, index) => assembler.add({ sequence: index + 1, data: toBytes(part) }) ?? [],
    );
    expect(joined.map(({ data }) => parseDeadLetter(data))).toEqual([large2.deadLetter]);
    expect(parseDeadLetterReference(toBytes(large2.reference))).toMatchObject({ from: 1, to: large2.parts.length });
  });

  it('are described as expired if only their last part is left', () => {
    expect(describeUnreadable(toBytes(large2.parts.at(-1)!))).toMatch(/other parts have expired/);
  });

  it('show no part while payloads are redacted', () => {
    const view = new EventView({ payload: (data) => data, headers: (headers) => headers }, 1_000);
    expect(view.payload(toBytes(large2.parts[0]!))).toMatchObject({ encoding: 'hidden', text: '' });
  });

  it('are reported and left unchanged if a newer release wrote them', () => {
    const data = toBytes({ ...letters1[0], version: 3 });
    const entry = toEntry({ sequence: 1, storedAt: new Date(0), data }, undefined);
    expect(entry).toMatchObject({ deadLetter: undefined, bytes: data });
    expect(describeUnreadable(data)).toBe('a dead letter of a newer release (version 3, this one reads 2)');
    expect(describeUnreadable(Buffer.from('{"version":2}'))).toBe('not a readable dead letter');
  });
});

describe('done markers written by an earlier release', () => {
  it('still mark their dead letters as done', () => {
    const messages = [...letters1.slice(0, 4), ...marks1].map((value, index) => ({
      sequence: index + 1,
      storedAt: new Date(0),
      data: toBytes(value),
    }));
    const markers = messages.map(({ data }) => readMarker(data)).map((done) => done && [done.sequence, done.action]);
    expect(markers).toEqual([undefined, undefined, undefined, undefined, [3, 'replayed'], [4, 'dropped']]);
  });
});

describe('pauses written by an earlier release', () => {
  it('are parsed completely', () => {
    expect(parsePauses(toBytes(pauses1))).toEqual(pauses1.paused);
  });

  it('keep their groups, and the subscriptions that are stored with them', () => {
    const stored = read('pauses/1-groups.json') as { paused: object[]; subscriptions: object[] };
    expect(parsePauses(toBytes(stored))).toEqual(stored.paused);
    expect(parseSubscriptionRecord(toBytes(stored))).toEqual(stored.subscriptions);
  });

  it('are recognized by their version if a newer release wrote them', () => {
    const newer = { ...pauses1, version: 2 };
    expect(parsePauses(toBytes(newer))).toBeUndefined();
    expect(
      [pauses1, newer, { version: 2 }, 'text'].map((value) => newerPausesVersion(toBytes(value as object))),
    ).toEqual([undefined, 2, undefined, undefined]);
  });
});

describe('recurring events that a release published', () => {
  const { subject, schedule, dueAt, headerText, payload } = read('recurring-events/1.json') as {
    [field in 'subject' | 'dueAt' | 'headerText' | 'payload']: string;
  } & { schedule: { expression: string; timeZone: string } };

  it('are recognized, so that their schedule resumes from them', () => {
    const event = { headerText, timestampNs: 0 };
    expect(parseCronEvent(event, schedule)).toEqual({ timeMs: Date.parse(dueAt), isOfOtherSchedule: false });
    expect(Object.fromEntries(decodeHeaders(headerText))).toEqual({ id: dueAt });
  });

  it('equal those of this release, so that both deduplicate each other in a rolling deploy', () => {
    expect(encodeCronEvent(subject, schedule, dueAt)).toEqual({ headerText, data: Buffer.from(payload) });
  });
});

describe('schedules that a release stored', () => {
  const { list, manualRun } = read('stored-schedules/1.json') as Record<'list' | 'manualRun', Record<string, string>>;

  it('are parsed completely', () => {
    expect(parseSchedules(toBytes(list))).toEqual(list.schedules);
  });

  it('are parsed completely if 3.0.0 has stored them, and so is its last run', () => {
    const { 'billing:cron-schedules': stored, jobs } = read('stored-schedules/1-by-3.0.0.json') as Record<
      string,
      { data: string; headerText: string }
    >;
    const since = '2027-01-09T22:38:48.251Z';
    const job = { timeZone: 'UTC', noOverlap: false, isOff: false, since, isChanged: false, hasRun: false };
    expect(parseSchedules(Buffer.from(stored.data))).toEqual([
      { ...job, subject: 'jobs', expression: '* * * * * *', hasRun: true },
      { ...job, subject: 'jobs.yearly', expression: '0 9 1 1 *', timeZone: 'Europe/Berlin' },
      { ...job, subject: 'jobs.off', expression: '0 2 * * *', isOff: true },
    ]);
    expect(parseCronEvent({ ...jobs, timestampNs: 0 }, { expression: '* * * * * *', timeZone: 'UTC' })).toEqual({
      timeMs: Date.parse('2027-01-09T22:38:50Z'),
      isOfOtherSchedule: false,
    });
  });

  it('resume from the position in a manual run', () => {
    const event = { headerText: manualRun.headerText!, timestampNs: 0 };
    expect(parseCronEvent(event, { expression: '0 2 * * *', timeZone: 'Europe/Berlin' })).toEqual({
      timeMs: Date.parse(manualRun.position!),
      isOfOtherSchedule: false,
    });
  });
});

describe('headers sent by an earlier release', () => {
  it('are parsed completely', () => {
    expect(Object.fromEntries(decodeHeaders(headers1.text))).toEqual(headers1.headers);
  });

  it('are left out with one warning that names them if a newer release sent them', async () => {
    vi.resetModules(); // The warning is logged once per process, so another test file may have triggered it.
    const fresh = await import('../../../lib/core/payload/headers.js');
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    const newer = headers1.text.replace('/1?', '/2?');
    for (const text of ['something else', newer, newer]) expect(fresh.decodeHeaders(text).size).toBe(0);
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/newer release of nestjs-stan \(stan-headers\/2\)/)]]);
    warn.mockRestore();
  });
});
