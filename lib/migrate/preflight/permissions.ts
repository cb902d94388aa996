import { toStreamName } from '../../drivers/jetstream/streams/jetstream-streams.js';
import type { CopiedStream } from '../endpoints/copied-stream.js';
import { getPrivateSubjects } from '../endpoints/private-subjects.js';
import type { JetStreamEndpoint } from '../endpoints/endpoints.js';
import { findForbidden } from './forbidden-subjects.js';

/** A channel, and its copy if there is one. */
interface ChannelScope {
  readonly name: string;
  readonly copy?: CopiedStream | undefined;
}

/** Finds the subjects that the steps need and that the user may not publish to. */
export async function permissionProblems(
  jetstream: JetStreamEndpoint,
  steps: readonly Step[],
  { channels, consumers }: { readonly channels: readonly ChannelScope[]; readonly consumers: readonly ConsumerScope[] },
): Promise<PreflightFailure[]> {
  const { api, isRemote } = jetstream;
  // A server maps the prefix of its own domain to `$JS.API` before it checks permissions.
  const inDomain = (subject: string): string => (isRemote ? subject.replace(/^\$JS\.API/, () => api.prefix) : subject);
  const wanted = steps.map((step) => ({
    step,
    groups: [
      ...channels.map((channel) => channelSubjects[step](channel, toStreamName(channel.name))),
      ...(step === 'service' ? consumers.map(consumerSubjects) : []),
    ].map((group) => group.map(inDomain)),
  }));
  const all = new Set(wanted.flatMap(({ groups }) => groups.flat()));
  const forbidden = new Set(await findForbidden(jetstream, [...all], inDomain('$JS.API.INFO')));
  return wanted.flatMap(({ step, groups }) => {
    const [first, ...others] = groups
      .map((group) => group.filter((subject) => forbidden.has(subject)))
      .filter((group) => group.length > 0);
    if (first === undefined) return [];
    const names = first.map((subject) => `"${toPermissionPattern(subject)}"`).join(', ');
    const more = others.length === 0 ? '' : `, and the same for ${others.length} more`;
    return [
      {
        step,
        text: `the user of --to is not allowed to publish to ${names}${more}: add that to the user's permissions`,
      },
    ];
  });
}

/** Converts a probed sample subject to the wildcard that the permission needs. */
const toPermissionPattern = (subject: string): string =>
  subject.replace(/\.any$/, '.*').replace(/^(\$JS\.ACK\.[^.]+\.[^.]+)\..*$/, '$1.>');

/** Everything that a step publishes for a channel and its stream. */
const channelSubjects: Readonly<Record<Step, (channel: ChannelScope, stream: string) => readonly string[]>> = {
  copy: ({ name, copy }, stream) => [
    ...['INFO', 'STREAM.LIST', 'STREAM.NAMES'].map((request) => `$JS.API.${request}`),
    ...['CREATE', 'INFO', 'UPDATE', 'PURGE', 'MSG.GET'].map((request) => `$JS.API.STREAM.${request}.${stream}`),
    getPrivateSubjects(name, copy).events,
    getPrivateSubjects(name, copy).gaps,
  ],
  service: () => [],
  open: ({ name, copy }, stream) => [
    ...['UPDATE', 'PURGE'].map((request) => `$JS.API.STREAM.${request}.${stream}`),
    getPrivateSubjects(name, copy).fence,
    // The copier forwards new STAN events to this subject.
    name,
  ],
  finish: (_, stream) => [`$JS.API.STREAM.UPDATE.${stream}`],
  verify: (_, stream) => [
    `$JS.API.CONSUMER.CREATE.${stream}`,
    ...['MSG.NEXT', 'DELETE'].map((request) => `$JS.API.CONSUMER.${request}.${stream}.any`),
  ],
};

/** Everything that the move of a service publishes for one of its consumers. */
const consumerSubjects = ({ stream, channel, consumer }: ConsumerScope): readonly string[] => [
  `$JS.API.STREAM.INFO.${stream}`,
  ...['INFO', 'DELETE', 'MSG.NEXT', 'PAUSE'].map((request) => `$JS.API.CONSUMER.${request}.${stream}.${consumer}`),
  `$JS.API.CONSUMER.CREATE.${stream}.${consumer}.${channel}`,
  // A consumer processes even a trace-only ack, so ack sequence 0, which no stream has.
  `$JS.ACK.${stream}.${consumer}.1.0.0.0.0`,
];

/** A command that needs permissions on JetStream. */
export type Step = 'copy' | 'service' | 'open' | 'finish' | 'verify';

export const allSteps: readonly Step[] = ['copy', 'service', 'open', 'finish', 'verify'];

export interface ConsumerScope {
  readonly stream: string;
  readonly channel: string;
  readonly consumer: string;
}

/** A reason why a step would fail, with the remedy. */
export interface PreflightFailure {
  readonly step: Step;
  readonly text: string;
}
