import { Controller, Get } from '@nestjs/common';
import { HealthCheck, HealthCheckService, HealthIndicatorService } from '@nestjs/terminus';
import type { HealthCheckResult } from '@nestjs/terminus';
import { StanHealthIndicator } from 'nestjs-stan';
import { Database } from '../database/database.js';

/** Each check responds with 200, or with 503 and the reason. */
@Controller('health')
export class HealthController {
  constructor(
    private readonly health: HealthCheckService,
    private readonly indicators: HealthIndicatorService,
    private readonly stan: StanHealthIndicator,
    private readonly database: Database,
  ) {}

  /** Whether the event bus and the database are both connected. */
  @Get()
  @HealthCheck()
  check(): Promise<HealthCheckResult> {
    return this.health.check([() => this.stan.isHealthy('stan'), () => this.databaseIsHealthy()]);
  }

  /** The readiness probe. A broker outage is only `degraded`: requests still succeed, and their events wait in the outbox. */
  @Get('ready')
  @HealthCheck()
  ready(): Promise<HealthCheckResult> {
    return this.health.check([() => this.stan.check('stan'), () => this.databaseIsHealthy()]);
  }

  private async databaseIsHealthy() {
    const indicator = this.indicators.check('database');
    return this.database.query('SELECT 1').then(
      () => indicator.up(),
      (error: unknown) => indicator.down(error instanceof Error ? error.message : String(error)),
    );
  }
}
