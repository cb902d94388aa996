import { getControlSubject } from '../../core/options/service.js';
import { discoverySubject } from '../../core/instances/group-members.js';
import { isFollowed } from '../pauses/control-channel.js';
import type { Observation, Snapshot } from './snapshot.js';

/**
 * The services that read their control channel, and so run this package, but have not replied to the query. Only on
 * JetStream: on STAN every client needs `_INBOX.>` anyway, and a killed one counts as a reader for minutes.
 */
export function checkSilentServices({ server, channels, instances }: Snapshot): Observation[] {
  if (server !== undefined || instances === undefined) return [];
  const suffix = getControlSubject('');
  const replied = new Set(instances.map(({ control }) => control));
  return channels
    .filter((channel) => channel.subject.endsWith(suffix) && isFollowed(channel) && !replied.has(channel.subject))
    .map(({ subject }) => ({
      service: subject.slice(0, -suffix.length),
      finding: 'it is connected, but no instance has replied, so its health problems are unknown',
      remedy:
        `let its NATS user and that of this command publish and subscribe to ${discoverySubject}, ` +
        'also with an inboxPrefix; if both have that permission, check that its process is not frozen',
    }));
}
