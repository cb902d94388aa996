import { describe, expect, it, vi } from 'vitest';
import { GroupPresence } from '../../../../../lib/drivers/jetstream/reading/group-presence.js';

const message = (text: string) => ({ data: Buffer.from(text), string: () => text });

/** Joins a group with one other member, which replies. `announced` arrives on the group's subject in the same read. */
async function join(...announced: string[]) {
  const connection = {
    request: () => Promise.resolve(message('here peer')),
    subscribe: vi.fn(),
    publish: () => undefined,
  };
  const group = new GroupPresence('workers', {
    id: 'own',
    inboxPrefix: '_INBOX',
    connection: () => connection as never,
  });
  const announce = (text: string) => connection.subscribe.mock.calls[0][1].callback(null, message(text));
  const joined = group.join();
  announced.forEach(announce);
  await joined;
  return { announce, isAlone: () => group.runIfAlone(() => Promise.resolve()) !== undefined };
}

describe('a member that joins a queue group', () => {
  it('counts the peer that replies until it leaves, even if it has missed its announcement', async () => {
    const { announce, isAlone } = await join();
    expect(isAlone()).toBe(false);
    announce('leave peer');
    expect(isAlone()).toBe(true);
  });

  it('does not count a peer that has left just after its reply', async () => {
    const { isAlone } = await join('here peer', 'leave peer');
    expect(isAlone()).toBe(true);
  });
});
