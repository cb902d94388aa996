import type { Channelz } from '../../stan-monitoring/index.js';

/** The in-flight budget across all channels. */
const eventsInFlight = 8_192;
const bytesInFlight = 64 * 1_024 * 1_024;
const maxInFlight = 2_048;
const minInFlight = 16;

/** A channel's in-flight window, sized so that neither many channels nor large events exhaust memory. */
export function computeMaxInFlight({ msgs, bytes }: Channelz, channelCount: number): number {
  const averageBytes = msgs === 0 ? 1_024 : Math.max(1, bytes / msgs);
  const wanted = Math.min(maxInFlight, eventsInFlight / channelCount, bytesInFlight / averageBytes);
  return Math.max(minInFlight, Math.floor(wanted));
}
