import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { readChannels } from './session.js';
import type { Session } from './session.js';

/** Lists the channels for calls that need only their names. A caller that polls the overview has just read them. */
export class ChannelList {
  private recent: { readonly channels: readonly ChannelInfo[]; readonly atMs: number } | undefined;

  constructor(private readonly session: Session) {}

  /** The list must be complete. */
  remember(channels: readonly ChannelInfo[]): void {
    this.recent = { channels, atMs: performance.now() };
  }

  async read(onUnavailable: (what: string) => void): Promise<readonly ChannelInfo[]> {
    const { recent } = this;
    if (recent !== undefined && performance.now() - recent.atMs < maxAgeMs) return recent.channels;
    return readChannels(await this.session.channels(), onUnavailable);
  }
}

/** Two refreshes of the dashboard. */
const maxAgeMs = 12_000;
