// @module-tag slow
// @module-tag starts-first
import { durableQueue, StanHealthIndicator } from 'nestjs-stan';
import { expect, it } from 'vitest';
import { emitAll, listenerFor, Recorder, upTo } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { contractByGroup } from '../support/group-rows.js';
import { natsServerMinor } from '../support/real-server.js';
import { runCommand } from '../support/run-command.js';
import { eventually, quietFor } from '../support/wait.js';

contractByGroup('pause and resume', (t, { getGroup, getLabel }) => {
  it('lets running handlers finish, handles nothing while paused, and resumes from the same position', async () => {
    const { subject, service, control, client } = await setUp();
    const seen = new Recorder();
    let finish = () => {};
    const first = new Promise((resolve) => (finish = resolve));
    const app = await start({ subject, service, control }, seen, () => first);
    await emitAll(client, subject, [0]);
    await eventually(() => app.server.load()[0].running === 1);
    const paused = app.server.pause({ subject, by: 'ann' });
    await eventually(() => app.server.subscriptions()[0].state === 'pausing');
    finish();
    await paused;
    expect(seen.data).toEqual([0]);
    expect(app.server.subscriptions()).toMatchObject([{ subject, state: 'paused', pause: { by: 'ann' }, running: 0 }]);
    await emitAll(client, subject, [1, 2, 3]);
    await quietFor(200);
    expect(seen.data).toEqual([0]);
    expect(await checkHealth(app)).toMatchObject({
      status: 'degraded',
      problems: [`paused in Listener.handle on "${subject}"`],
    });
    expect(app.server.problems()).toEqual([expect.stringContaining(`"${subject}" is paused by ann`)]);
    await app.server.resume({ subject });
    await eventually(() => seen.count === 4);
    expect(seen.data).toEqual([0, 1, 2, 3]);
    expect(await checkHealth(app)).toMatchObject({ status: 'up' });
  });

  it('from the CLI reaches all instances, including those started later, and survives a restart', async () => {
    const { subject, service, control, client } = await setUp();
    const seen = new Recorder();
    const [one, other] = [
      await start({ subject, service, control }, seen),
      await start({ subject, service, control }, seen),
    ];
    expect(await command('pause', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    await eventually(() => [one, other].every(({ server }) => server.subscriptions()[0].state === 'paused'));
    await Promise.all([one.close(), other.close()]);
    await emitAll(client, subject, upTo(10));
    const later = await start({ subject, service, control }, seen);
    expect(later.server.subscriptions()).toMatchObject([{ state: 'paused' }]);
    await quietFor(200);
    expect(seen.data).toEqual([]);
    const { out } = await command('paused', '--json', '--service', service);
    expect(JSON.parse(out)).toMatchObject([{ subject, service, by: expect.stringContaining('@') }]);
    expect(await command('resume', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    await eventually(() => seen.count === 10);
    expect(seen.data).toEqual(upTo(10));
  });

  it('lets a handler await the pause of its own subject, and resumes when that pause ends', async () => {
    const { subject, service, control, client } = await setUp();
    const seen = new Recorder();
    let pausing;
    const app = await start({ subject, service, control }, seen, () => {
      pausing ??= app.server.pause({ subject, forMs: 200 });
      return pausing;
    });
    await emitAll(client, subject, [0]);
    await eventually(() => pausing !== undefined && app.server.load()[0].running === 0);
    await emitAll(client, subject, [1]);
    await eventually(() => seen.count === 2);
    expect(seen.data).toEqual([0, 1]);
  });

  it('resumes automatically when a timed pause expires', async () => {
    const { subject, service, control, client } = await setUp();
    const seen = new Recorder();
    const app = await start({ subject, service, control }, seen);
    await app.server.pause({ subject, forMs: '400' as never });
    await emitAll(client, subject, [1]);
    expect(seen.count).toBe(0);
    await eventually(() => seen.count === 1);
    expect(app.server.subscriptions()).toMatchObject([{ state: 'running', pause: undefined }]);
  });

  it('keeps the position of a subscription without a durable', async () => {
    const { subject, client } = await setUp();
    const seen = new Recorder();
    const app = await t.app({ controllers: [listenerFor(subject, {}, (data, context) => seen.add(data, context))] });
    await emitAll(client, subject, [0]);
    await eventually(() => seen.count === 1);
    await app.server.pause({ subject });
    await emitAll(client, subject, [1, 2]);
    await app.server.resume({ subject });
    await eventually(() => seen.count === 3);
    expect(seen.data).toEqual([0, 1, 2]);
  });

  it('without a control channel, pauses the consumer if the server can, or else names the option to enable', async () => {
    const { subject, service, client } = await setUp();
    const seen = new Recorder();
    const app = await start({ subject, service, control: undefined }, seen);
    const paused = await command('pause', subject, '--service', service, '--for', '1h');
    if (t.broker.driver === undefined) {
      expect(paused).toMatchObject({ exitCode: 2, err: expect.stringContaining(`control: '${service}:control'`) });
      return;
    }
    if (natsServerMinor() < 11) {
      expect(paused).toMatchObject({ exitCode: 2, err: expect.stringContaining('nats-server 2.11') });
      return;
    }
    expect(paused).toMatchObject({ exitCode: 0 });
    await emitAll(client, subject, [1]);
    await eventually(async () => expect(await checkHealth(app)).toMatchObject({ status: 'degraded' }));
    expect(seen.count).toBe(0);
    expect((await command('paused')).out).toContain(service);
    const findings = JSON.parse((await command('doctor', '--json')).out).filter(
      (finding) => finding.service === service,
    );
    expect(findings).toMatchObject([{ severity: 'info', rule: 'paused' }]);
    // The server needs a deadline, so an indefinite pause lasts a hundred years.
    expect(await command('pause', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    const [row] = JSON.parse((await command('paused', '--json', '--service', service)).out);
    expect(row).toEqual({ subject, service });
    // Now the service has a control channel.
    await emitAll(client, `${service}:control`, [{ version: 1, paused: [] }]);
    expect(await command('resume', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    await eventually(() => seen.count === 1);
    await eventually(async () => expect(await checkHealth(app)).toMatchObject({ status: 'up' }));
  });

  it('from the CLI lists the members that do not follow the control channel', async () => {
    const { subject, service, control } = await setUp();
    const follower = await start({ subject, service, control }, new Recorder());
    const earlier = await start({ subject, service, control: undefined, group: getGroup(service) }, new Recorder());
    const { exitCode, err } = await command('pause', subject, '--service', service);
    expect(exitCode).toBe(0);
    expect(err).toContain(
      t.broker.driver !== undefined ? `an instance of "${service}" handles` : `${earlier.clientId} handles`,
    );
    expect(err).not.toContain(follower.clientId);
  });

  it('rejects a service that does not subscribe to the subject', async () => {
    const { subject, client } = await setUp();
    await emitAll(client, subject, [1]);
    expect(await command('pause', subject, '--service', 'nobody')).toMatchObject({
      exitCode: 2,
      err: expect.stringContaining('"nobody"'),
    });
  });

  it('rejects an unknown subject, and reports a subject without subscribers', async () => {
    const { subject, service, control, client } = await setUp();
    await start({ subject, service, control }, new Recorder());
    const pause = (name) => command('pause', name, '--service', service);
    const typo = fresh('tpyo');
    expect(await pause(typo)).toMatchObject({ exitCode: 2, err: expect.stringContaining(`no channel "${typo}"`) });
    const other = fresh('other');
    await emitAll(client, other, [1]);
    expect(await pause(other)).toMatchObject({ exitCode: 0, err: expect.stringContaining('no instance reads') });
    expect(await pause(subject)).toMatchObject({ exitCode: 0, err: '' });
  });

  it('ignores a resume when not paused, and rejects a subject that the service has neither paused nor subscribed to', async () => {
    const { subject, service, control } = await setUp();
    const { server } = await start({ subject, service, control }, new Recorder());
    const resume = (name) => command('resume', name, '--service', service);
    const typo = fresh('tpyo');
    expect(await resume(typo)).toMatchObject({ exitCode: 2, out: '', err: expect.stringContaining('has no pause') });
    expect(await command('pause', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    expect(await resume(typo)).toMatchObject({ exitCode: 2, err: expect.stringContaining(`only of "${subject}"`) });
    await eventually(() => server.subscriptions()[0].state === 'paused');
    expect(await resume(subject)).toMatchObject({ exitCode: 0, err: '' });
    await eventually(() => server.subscriptions()[0].state === 'running');
    expect(await resume(subject)).toMatchObject({ exitCode: 0, err: expect.stringContaining('has no pause') });
  });

  it('can resume a subject twice while it has no subscriber', async () => {
    const { subject, service, control, client } = await setUp();
    const app = await start({ subject, service, control }, new Recorder());
    const other = fresh('other');
    await emitAll(client, other, [1]);
    await app.close();
    const run = (name) => command(name, other, '--service', service);
    expect(await run('resume')).toMatchObject({ exitCode: 2 });
    for (const name of ['pause', 'resume', 'resume']) expect(await run(name)).toMatchObject({ exitCode: 0 });
  });

  it('loses no change when several users pause and resume concurrently', async () => {
    const { subject, service, control, client } = await setUp();
    await start({ subject, service, control }, new Recorder());
    const others = upTo(6).map(() => fresh('other'));
    for (const other of others) await emitAll(client, other, [1]);
    expect(await command('pause', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    const ended = await Promise.all([
      ...others.map((other) => command('pause', other, '--service', service)),
      command('resume', subject, '--service', service),
    ]);
    expect(ended.map(({ exitCode }) => exitCode)).toEqual(ended.map(() => 0));
    const { out } = await command('paused', '--json', '--service', service);
    expect(new Set(JSON.parse(out).map((pause) => pause.subject))).toEqual(new Set(others));
  });

  it('loses no change when the API and the CLI are used concurrently', async () => {
    const { subject, service, control, client } = await setUp();
    const apps = [await start({ subject, service, control }, new Recorder())];
    apps.push(await start({ subject, service, control }, new Recorder()));
    const others = upTo(4).map(() => fresh('other'));
    for (const other of others) await emitAll(client, other, [1]);
    await Promise.all([
      ...others.slice(0, 2).map((other, index) => apps[index].server.pause({ subject: other, by: 'a program' })),
      ...others.slice(2).map((other) => command('pause', other, '--service', service)),
    ]);
    await eventually(async () => {
      const { out } = await command('paused', '--json', '--service', service);
      expect(new Set(JSON.parse(out).map((pause) => pause.subject))).toEqual(new Set(others));
    });
  });

  it('is reported by doctor as a problem only once the service is down', async () => {
    const { subject, service, control, client } = await setUp();
    const app = await start({ subject, service, control }, new Recorder());
    expect(await command('pause', subject, '--service', service)).toMatchObject({ exitCode: 0 });
    await eventually(() => app.server.subscriptions()[0].state === 'paused');
    await emitAll(client, subject, upTo(3));
    const findings = async () =>
      JSON.parse((await command('doctor', '--json')).out).filter((finding) => finding.service === getGroup(service));
    await eventually(async () =>
      expect(await findings()).toMatchObject([
        {
          severity: 'info',
          rule: 'paused',
          finding: expect.stringMatching(/^it is paused by .*@.*, with 3 events/),
          remedy: `nestjs-stan resume ${subject} --service ${getLabel(service)}`,
        },
      ]),
    );
    await app.close();
    await eventually(async () =>
      expect(await findings()).toMatchObject([
        { severity: 'error', rule: 'offline', remedy: expect.stringMatching(/^if it is paused .* start the service/) },
      ]),
    );
  });

  it('is a note in doctor, not an offline service, without a control channel', async () => {
    const { subject, service, client } = await setUp();
    const app = await start({ subject, service }, new Recorder());
    await app.server.pause({ subject });
    await emitAll(client, subject, upTo(3));
    const isNote = async () => {
      const findings = JSON.parse((await command('doctor', '--json')).out).filter((one) => one.service === service);
      expect(findings).toMatchObject([
        { severity: 'info', rule: 'paused', remedy: expect.stringMatching(/^only the/) },
      ]);
    };
    await eventually(isNote, { timeoutMs: 30_000 });
  });

  it('lists a control channel of any name under its service, and rejects an unknown one', async () => {
    const { subject, service } = await setUp();
    const control = fresh('switches');
    await start({ subject, service, control }, new Recorder());
    const serviceFlags = ['--service', service, '--control', control];
    expect(await command('pause', subject, ...serviceFlags)).toMatchObject({ exitCode: 0 });
    expect(JSON.parse((await command('paused', '--json', ...serviceFlags)).out)).toMatchObject([{ subject, service }]);
    expect(await command('paused', '--control', 'tpyo')).toMatchObject({ exitCode: 2 });
  });

  it('does not write to a channel that is not a control channel', async () => {
    const { subject, service, control, client } = await setUp();
    await emitAll(client, subject, [1]);
    await emitAll(client, control, ['on']);
    const { exitCode, err } = await command('pause', subject, '--service', service);
    expect([exitCode, err]).toEqual([2, expect.stringContaining('not a control channel')]);
    expect(await t.broker.facts.storedCount(control)).toBe(1);
  });

  it('neither overwrites nor obeys pauses written by a newer release, and reports them', async () => {
    const { subject, service, control, client } = await setUp();
    await client.emitAsync(control, { version: 2, paused: [{ subject, by: 'ann' }] });
    const refused = { exitCode: 2, err: expect.stringContaining(`"${control}" are of a newer release (version 2`) };
    expect(await command('pause', subject, '--service', service)).toMatchObject(refused);
    expect(await command('resume', subject, '--service', service)).toMatchObject(refused);
    const { server } = await start({ subject, service, control }, new Recorder());
    expect(server.problems()).toEqual([expect.stringContaining(`"${control}" are of a newer release (version 2`)]);
    await expect(server.pause({ subject })).rejects.toMatchObject({ code: 'STAN_NEWER_EVENT_VERSION' });
    await client.emitAsync(control, { version: 1, paused: [] });
    await eventually(() => server.problems().length === 0);
  });

  async function setUp() {
    const service = fresh('orders');
    return { subject: fresh('ticket'), service, control: `${service}:control`, client: await t.client() };
  }

  function start(
    { subject, service, control, group = control === `${service}:control` ? getGroup(service) : service },
    seen,
    wait = () => Promise.resolve(),
  ) {
    const handle = async (data, context) => {
      await wait();
      seen.add(data, context);
    };
    const options = { ...durableQueue(group), startAt: 'first', concurrency: 1 } as const;
    return t.app({ server: { control }, controllers: [listenerFor(subject, options, handle)] });
  }

  const command = (...argv) => runCommand(t.broker, ...argv);
});

async function checkHealth({ server }) {
  const health = new StanHealthIndicator({ server });
  await eventually(() => health.isHealthy('stan').stan.status === 'up');
  const { stan } = await health.check('stan');
  health.close();
  return stan;
}
