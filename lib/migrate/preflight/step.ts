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
