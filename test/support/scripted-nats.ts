import type { AddressInfo, Socket } from 'node:net';
import { createServer } from 'node:net';
import { cleanUpAfterTest } from './cleanup.js';

/** What a client has published to a scripted server. */
export interface ScriptedPublish {
  readonly subject: string;
  readonly reply: string;
  /** Its headers as they were sent; empty for none. */
  readonly headers: string;
  readonly data: string;
}

/**
 * The scripted reply: JSON, a status line such as `503`, or none. `'lost'` marks a reply that is dropped on purpose.
 */
export type ScriptedReply = { readonly [key: string]: unknown } | { readonly status: string } | 'lost' | undefined;

/**
 * A fake NATS server that accepts publishes and subscriptions, and replies according to `script`. It has no streams or
 * consumers, and is closed when the test ends.
 */
export class ScriptedNats {
  readonly publishes: ScriptedPublish[] = [];
  /** A client pings to flush, so this counts its round trips. */
  pings = 0;
  /** Replies to a message trace. By default no subject is mapped. */
  onTrace = (_subject: string, inbox: string): void =>
    this.send(inbox, { data: '{"events":[{"type":"in","kind":0}]}' });
  private readonly server = createServer((socket) => this.accept(socket));
  private readonly subscriptions = new Map<Socket, Map<string, string>>();

  private constructor(
    private readonly script: (publish: ScriptedPublish) => ScriptedReply,
    private readonly version: string,
  ) {}

  static async start(
    script: (publish: ScriptedPublish) => ScriptedReply,
    { version = '2.15.2' } = {},
  ): Promise<ScriptedNats> {
    const nats = new ScriptedNats(script, version);
    cleanUpAfterTest(() => nats.close());
    await new Promise<void>((resolve) => nats.server.listen(0, '127.0.0.1', resolve));
    return nats;
  }

  get url(): string {
    return `nats://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  /** The subjects that clients have published to, excluding a prefix. */
  subjects(without = '$JS.ACK'): string[] {
    return this.publishes.map(({ subject }) => subject).filter((subject) => !subject.startsWith(without));
  }

  /** Sends a message to the subscribers of the subject. JetStream delivers each event under its original subject. */
  send(
    subject: string,
    { reply = '', data = '', headers = '', shownAs = subject }: Partial<ScriptedPublish> & { shownAs?: string } = {},
  ): void {
    for (const [socket, subscriptions] of this.subscriptions) {
      for (const [sid, pattern] of subscriptions) {
        if (!matches(pattern, subject)) continue;
        const to = reply === '' ? `${shownAs} ${sid}` : `${shownAs} ${sid} ${reply}`;
        if (headers === '') socket.write(`MSG ${to} ${Buffer.byteLength(data)}\r\n${data}\r\n`);
        else {
          const head = `NATS/1.0${headers}\r\n\r\n`;
          const sizes = `${Buffer.byteLength(head)} ${Buffer.byteLength(head) + Buffer.byteLength(data)}`;
          socket.write(`HMSG ${to} ${sizes}\r\n${head}${data}\r\n`);
        }
      }
    }
  }

  async close(): Promise<void> {
    for (const socket of this.subscriptions.keys()) socket.destroy();
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }

  private accept(socket: Socket): void {
    this.subscriptions.set(socket, new Map());
    socket.on('error', () => undefined).on('close', () => this.subscriptions.delete(socket));
    const info = {
      server_id: 'scripted',
      version: this.version,
      headers: true,
      max_payload: 1_048_576,
      jetstream: true,
    };
    socket.write(`INFO ${JSON.stringify(info)}\r\n`);
    let rest = '';
    socket.setEncoding('latin1').on('data', (chunk: string) => {
      rest += chunk;
      for (let taken = this.takeOne(socket, rest); taken > 0; taken = this.takeOne(socket, rest))
        rest = rest.slice(taken);
    });
  }

  /** Executes the first buffered command, and returns its length, or 0 if it is incomplete. */
  private takeOne(socket: Socket, text: string): number {
    const end = text.indexOf('\r\n');
    if (end < 0) return 0;
    const [verb = '', ...words] = text.slice(0, end).split(' ');
    if (verb === 'PING') {
      this.pings += 1;
      socket.write('PONG\r\n');
    } else if (verb === 'SUB') this.subscriptions.get(socket)?.set(words.at(-1) ?? '', words[0] ?? '');
    else if (verb === 'UNSUB') this.subscriptions.get(socket)?.delete(words[0] ?? '');
    else if (verb === 'PUB' || verb === 'HPUB') {
      const size = Number(words.at(-1));
      if (text.length < end + 4 + size) return 0;
      const headSize = verb === 'HPUB' ? Number(words.at(-2)) : 0;
      const body = text.slice(end + 2, end + 2 + size);
      const hasReply = words.length === (verb === 'HPUB' ? 4 : 3);
      this.take({
        subject: words[0] ?? '',
        reply: hasReply ? (words[1] ?? '') : '',
        headers: body.slice(0, headSize),
        data: body.slice(headSize),
      });
      return end + 4 + size;
    }
    return end + 2;
  }

  private take(publish: ScriptedPublish): void {
    const traceInbox = /Nats-Trace-Dest: (\S+)/.exec(publish.headers)?.[1];
    if (traceInbox !== undefined) {
      this.onTrace(publish.subject, traceInbox);
      return;
    }
    this.publishes.push(publish);
    const scripted = this.script(publish);
    if (scripted === undefined || scripted === 'lost' || publish.reply === '') return;
    if (typeof scripted['status'] === 'string') this.send(publish.reply, { headers: ` ${scripted['status']}` });
    else this.send(publish.reply, { data: JSON.stringify(scripted) });
  }
}

function matches(pattern: string, subject: string): boolean {
  const [wanted, tokens] = [pattern.split('.'), subject.split('.')];
  if (wanted.at(-1) === '>')
    return wanted.slice(0, -1).every((token, index) => token === '*' || token === tokens[index]);
  return wanted.length === tokens.length && wanted.every((token, index) => token === '*' || token === tokens[index]);
}
