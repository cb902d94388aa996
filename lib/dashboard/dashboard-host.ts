import { Logger } from '@nestjs/common';
import type { OnApplicationBootstrap, OnApplicationShutdown } from '@nestjs/common';
import type { StanAdminOptions } from '../admin/index.js';
import { parseOptionalMonitoring } from '../admin/shared/optional-monitoring.js';
import { parseMonitoringUrls, readVariable } from '../core/environment/environment.js';
import type { StanServerOptions } from '../core/options/server-and-client.js';
import { testEnvironment } from '../nest/module/test-environment.js';
import type { StanDashboardSettings } from './dashboard-options.js';
import { DashboardApi } from './server/dashboard-api.js';
import { DashboardServer } from './server/dashboard-server.js';

/** Ties the dashboard's server to the app's lifecycle, and gives it the app's broker and store by default. */
export class DashboardHost implements OnApplicationBootstrap, OnApplicationShutdown {
  private current: DashboardServer | undefined;
  private readonly env = testEnvironment.getStore()?.variables ?? process.env;

  constructor(
    private readonly settings: StanDashboardSettings,
    private readonly app: StanServerOptions,
  ) {}

  get server(): DashboardServer {
    return (this.current ??= this.createServer());
  }

  /** Not in the constructor, because the app's `store` may be a function that needs other providers. */
  onApplicationBootstrap(): void {
    this.current ??= this.createServer();
  }

  /** Nest calls this hook after the HTTP server has closed. */
  async onApplicationShutdown(): Promise<void> {
    await this.current?.close();
  }

  private createServer(): DashboardServer {
    const { auth = 'guards', allowedHosts = [], readOnly = true, user, label } = this.settings;
    const { redact = [], payloads = true } = this.settings;
    const admin = this.getAdminOptions();
    const logger = new Logger('StanDashboard');
    if (admin.driver === undefined && admin.monitoring === undefined)
      logger.warn('the dashboard reads STAN through its monitoring port: set NATS_MONITORING_URL or admin.monitoring');
    const api = new DashboardApi({ admin, redact, payloads });
    api.startSampling();
    return new DashboardServer(api, { auth, allowedHosts, readOnly, user, label, logger });
  }

  private getAdminOptions(): StanAdminOptions {
    const { admin = {}, traceUrl } = this.settings;
    const { servers, driver, connection } = this.app;
    const clusterId = this.app.clusterId as string;
    const isStan = (admin.driver ?? driver) === undefined;
    const given = readVariable(this.env, 'NATS_MONITORING_URL');
    const monitoring = isStan ? given && parseMonitoringUrls(given) : parseOptionalMonitoring(given);
    const defaults = { servers, driver, clusterId, connection, monitoring, traceUrl };
    const entries = [...Object.entries(defaults), ...Object.entries(admin)];
    return {
      ...Object.fromEntries(entries.filter(([, value]) => value !== undefined)),
      stores: admin.stores ?? this.getAppStores(),
    };
  }

  /** A custom store need not support the admin API. */
  private getAppStores(): StanAdminOptions['stores'] {
    const store = typeof this.app.store === 'function' ? this.app.store() : this.app.store;
    return store?.openAdmin === undefined ? [] : [store];
  }
}
