import type { MonitoringView } from './view.js';

/** With JetStream, streams and consumers are always listed, whatever the query asks for. */
export function jsz(view: MonitoringView): object {
  const { jetstream } = view;
  return {
    server_id: view.nats.serverId,
    now: view.now,
    ...(jetstream === undefined
      ? { disabled: true }
      : { account_details: [{ name: '$G', id: '$G', stream_detail: jetstream.describe() }] }),
    config: { max_memory: 0, max_storage: 0 },
    memory: 0,
    storage: 0,
    reserved_memory: 0,
    reserved_storage: 0,
    accounts: 0,
    ha_assets: 0,
    api: { total: 0, errors: 0 },
    streams: 0,
    consumers: 0,
    messages: 0,
    bytes: 0,
  };
}
