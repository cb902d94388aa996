/* The entry point nestjs-stan/dashboard: a web dashboard that the app itself serves. */
export { StanDashboardModule } from './dashboard.module.js';
export type {
  StanDashboardAsyncOptions,
  StanDashboardGuard,
  StanDashboardMount,
  StanDashboardOptions,
  StanDashboardSettings,
} from './dashboard-options.js';
