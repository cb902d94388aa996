export type { StanMonitoringOptions } from './monitoring-options.js';
export { MissingLag, StanLag, StanLagOptions, type LagServer } from './stan-lag.js';
export { StanMonitoring, type PageQuery, type RowQuery } from './stan-monitoring.js';
export type { LagOf, SubscriptionLag } from '../core/reports/channel-info.js';
export type { OnStandby } from './standby.js';
export { MonitoredChannels } from './monitored-channels.js';
export type {
  ChannelLimits,
  Channelsz,
  Channelz,
  Clientsz,
  Clientz,
  Page,
  Serverz,
  Storez,
  Subscriptionz,
} from './streaming-types.js';
