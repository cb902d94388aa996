import type { DriverSubscriptionRequest } from '../../../core/driver/driver.js';
import { configurationError } from '../connection/jetstream-api.js';
import type { ConsumerConfig, ConsumerInfo, StreamConfig } from '../connection/jetstream-api.js';

/**
 * Checks a consumer that the operator manages.
 * @throws JetStreamApiError that says what to change, if the consumer would lose events
 */
export function assertExternalConsumer(
  { name, config }: ConsumerInfo,
  stream: StreamConfig,
  { subject }: DriverSubscriptionRequest,
): void {
  const wrong = wrongSettings(config, stream, subject)[0];
  if (wrong === undefined) return;
  const [setting, effect, remedy] = wrong;
  throw configurationError(`the consumer "${name}" has ${setting}, so ${effect}`, remedy);
}

type WrongSetting = readonly [setting: string, effect: string, remedy: string];

function wrongSettings(config: ConsumerConfig, { subjects = [] }: StreamConfig, subject: string): WrongSetting[] {
  const {
    ack_policy: policy,
    max_deliver: maxDeliver,
    headers_only: isEmpty = false,
    deliver_subject: target = '',
  } = config;
  const { filter_subject: filter = '', filter_subjects: filters = filter === '' ? subjects : [filter] } = config;
  const wrong: WrongSetting[] = [];
  if (target !== '') wrong.push(['a deliver_subject', 'it does not accept pull requests', 'make it a pull consumer']);
  if (policy !== 'explicit')
    wrong.push([`ack_policy "${policy}"`, 'a failed event is not redelivered', 'recreate it with "explicit"']);
  if (maxDeliver > 0)
    wrong.push([
      `max_deliver ${maxDeliver}`,
      'an event that fails that many times is dropped',
      'set it to -1 and use maxDeliveries',
    ]);
  if (isEmpty) wrong.push(['headers_only', 'events arrive without their payload', 'remove it']);
  if (filters.length !== 1 || filters[0] !== subject)
    wrong.push([
      `the filter "${filters.join('", "')}"`,
      'it does not match the subject of the handler',
      `set its filter_subject to "${subject}"`,
    ]);
  return wrong;
}
