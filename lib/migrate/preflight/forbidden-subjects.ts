import { setImmediate } from '../../core/clock.js';
import { rawHeaders } from '../../drivers/jetstream/connection/vendor-internals.js';
import type { NatsConnection } from '../../drivers/jetstream/connection/vendor-internals.js';

/**
 * Where the server reports on a message that is only traced. The first ones have no listener. The last one every user of the
 * commands has, and JetStream answers no request without a reply subject.
 */
const reportSubjects = ['_migrate./report', '$JS.ACK.report', '$JS.API.report', '$JS.API.INFO'];

/**
 * Which of these subjects the user must not publish to. Nothing is delivered or stored: the server only says where a
 * message would go. It is 2.11 or later; older ones would deliver it.
 */
export async function findForbidden(connection: NatsConnection, subjects: readonly string[]): Promise<string[]> {
  const forbidden = new Set<string>();
  void watchForbidden(connection, (subject) => forbidden.add(subject));
  const trace = async (traced: readonly string[], reportTo: string): Promise<void> => {
    const text = `NATS/1.0\r\nNats-Trace-Only: true\r\nNats-Trace-Dest: ${reportTo}\r\n\r\n`;
    for (const subject of traced) connection.publish(subject, '', { headers: rawHeaders(text) });
    await connection.flush();
    // What has come is passed on a moment later.
    await new Promise((resolve) => setImmediate(resolve));
  };
  for (const reportTo of reportSubjects) {
    await trace([reportTo], reportTo);
    if (forbidden.has(reportTo)) continue;
    await trace(subjects, reportTo);
    return subjects.filter((subject) => forbidden.has(subject));
  }
  return [...subjects];
}

/** Calls back for each subject that the user must not publish to, until the connection ends: such a write gets no answer. */
export async function watchForbidden(
  connection: NatsConnection,
  onForbidden: (subject: string) => void,
): Promise<void> {
  for await (const status of connection.status()) {
    if (status.type !== 'error') continue;
    const { name, subject, operation } = status.error as Partial<Record<'name' | 'subject' | 'operation', string>>;
    if (name === 'PermissionViolationError' && operation === 'publish' && subject !== undefined) onForbidden(subject);
  }
}
