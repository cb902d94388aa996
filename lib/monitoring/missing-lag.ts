import type { ChannelSource } from '../core/channel-info.js';
import { MonitoringNotSetError } from '../core/errors/stores-and-tools.js';
import { StanLag } from './stan-lag.js';

/** Stands in if the STAN monitoring port is not configured: each call fails and names the option to set. */
export class MissingLag extends StanLag {
  constructor() {
    super({ server: { channelSource: () => unknownChannels } });
  }
}

const unknownChannels: ChannelSource = {
  channel: () => Promise.reject(new MonitoringNotSetError()),
  channels: () => ({ [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(new MonitoringNotSetError()) }) }),
};
