import type { StanError } from '../../../../lib/core/errors/base.js';
import { getDefaults } from '../../../../lib/core/options/read-options.js';
import { StanPublishOptions } from '../../../../lib/core/options/publish.js';
import type { ResolvedPublishOptions, PublishReceipt } from '../../../../lib/core/options/publish.js';
import { PublishLedger } from '../../../../lib/core/publishing/publish-ledger.js';
import type { FakeDriverOptions } from '../../../support/fake-driver.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { FakeClock } from '../../../support/fake-clock.js';

/** One publish as its publisher sees it. */
export interface Published {
  readonly name: string;
  error: StanError | undefined;
  receipt: PublishReceipt | undefined;
  /** How often its outcome was reported. */
  timesReported: number;
}

/** A ledger over the fake driver, with a fake clock. */
export class LedgerHarness {
  readonly clock = new FakeClock();
  readonly driver: FakeDriver;
  readonly ledger: PublishLedger;
  /** In the order in which the outcomes were reported. */
  readonly reported: Published[] = [];

  constructor(options: Partial<ResolvedPublishOptions> = {}, driver: FakeDriverOptions = {}) {
    this.driver = new FakeDriver(driver);
    this.ledger = new PublishLedger({
      driver: this.driver,
      options: { ...getDefaults(StanPublishOptions), ...options },
      clock: this.clock,
    });
  }

  static async connected(
    options?: Partial<ResolvedPublishOptions>,
    driver?: FakeDriverOptions,
  ): Promise<LedgerHarness> {
    const harness = new LedgerHarness(options, driver);
    await harness.driver.connect();
    return harness;
  }

  /** Publishes the name as the payload, unless other data is given. */
  publish(name: string, { subject = 'ticket:created', data }: { subject?: string; data?: Uint8Array } = {}): Published {
    const published: Published = { name, error: undefined, receipt: undefined, timesReported: 0 };
    this.ledger.publish(subject, data ?? Buffer.from(name), {
      settle: (error, receipt) => {
        Object.assign(published, { error, receipt, timesReported: published.timesReported + 1 });
        this.reported.push(published);
      },
    });
    return published;
  }

  publishAll(...names: string[]): Published[] {
    return names.map((name) => this.publish(name));
  }

  /** The payloads of all attempts, in order of sending. */
  get sent(): string[] {
    return this.driver.attempts.map(({ text }) => text);
  }

  get openTexts(): string[] {
    return this.driver.openAttempts.map(({ text }) => text);
  }

  /** The pending attempt with this payload. */
  attemptAt(name: string) {
    const found = this.driver.openAttempts.filter(({ text }) => text === name).at(-1);
    if (found === undefined) throw new Error(`no open attempt at ${name}`);
    return found;
  }
}
