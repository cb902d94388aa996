import type { ChannelState } from '../endpoints/channel-state.js';
import { bytesInStream } from '../endpoints/stream-size.js';
import type { Usage } from './account.js';

/**
 * Checks that the account allows new streams with this `max_bytes`, and that their channels fit.
 * @param copies - how many times the account counts each reservation
 */
export function maxBytesProblems(
  { limits, reserved_storage: reserved = 0 }: Usage,
  channels: readonly ChannelState[],
  maxBytes: number | undefined,
  copies: number,
): string[] {
  const [largest = 0] = channels
    .map(({ channel }) => bytesInStream(channel.bytes, channel.msgs))
    .sort((one, other) => other - one);
  const advice = `set --max-bytes to hold the largest channel (${inMegabytes(largest)}) plus the events published until the migration ends`;
  if (maxBytes === undefined)
    return limits.max_bytes_required ? [`the account requires max_bytes for each stream: ${advice}`] : [];
  if (maxBytes < largest) return [`--max-bytes is too small: ${advice}`];
  const { max_storage: maxStorage, storage_max_stream_bytes: maxStreamBytes = -1 } = limits;
  if (maxStreamBytes > 0 && maxBytes > maxStreamBytes)
    return [`the account allows ${maxStreamBytes} bytes for a stream: use --max-bytes ${maxStreamBytes}`];
  // Some servers report an unlimited stream as -1 in an unsigned field, which is a huge number.
  const left = maxStorage - (Number.isSafeInteger(reserved) ? reserved : 0);
  const wanted = maxBytes * channels.length * copies;
  if (maxStorage < 0 || wanted <= left) return [];
  return [
    `the new streams reserve ${inMegabytes(wanted)} with --max-bytes, and the account has ${inMegabytes(left)} left: use a smaller --max-bytes, or raise max_file of the account`,
  ];
}

/** In the format of `--max-bytes`. */
const inMegabytes = (bytes: number): string => `${Math.ceil(bytes / 1_024 ** 2)}MB`;
