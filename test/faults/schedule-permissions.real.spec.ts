import { Controller } from '@nestjs/common';
import { StanCron } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { startNatsWithConfig } from '../support/nats-config.js';
import { startServiceApp } from '../support/service-app.js';
import { eventually } from '../support/wait.js';

@Controller()
class Jobs {
  @StanCron('invoices.export', '0 0 1 1 *')
  run(): void {}
}

it('lists a job as active until its service stops, if instances may not publish to _INBOX.>', async () => {
  const broker = await startNatsWithConfig(`
    authorization { users: [{ user: app, password: app, permissions: { publish: { deny: ["_INBOX.>"] } } }] }
    no_auth_user: app`);
  const { close } = await startServiceApp(broker, { options: { service: 'billing' }, controllers: [Jobs] });
  const admin = new StanAdmin({ servers: broker.url, driver: broker.driver });
  cleanUpAfterTest(() => admin.close());
  const untilState = (state: string) =>
    eventually(async () => expect((await admin.schedules.list()).items).toMatchObject([{ state }]));
  await untilState('active');
  await close();
  await untilState('stopped');
});
