/** A step that changes something on JetStream, as its command is called. */
export type Step = 'copy' | 'service' | 'open' | 'finish' | 'verify';

export const allSteps: readonly Step[] = ['copy', 'service', 'open', 'finish', 'verify'];

export interface ConsumerScope {
  readonly stream: string;
  readonly channel: string;
  readonly consumer: string;
}

/** Something that would make a step fail, and what to do about it. */
export interface PreflightFailure {
  readonly step: Step;
  readonly text: string;
}
