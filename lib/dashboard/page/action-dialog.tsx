import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { post } from './api.js';
import type { Query } from './api.js';
import { capitalize, formatNumber } from './format.js';
import { useSession } from './session.js';
import type { Action } from './session.js';

interface ActionDialogProps {
  action: Action;
  /** `result` is absent if nothing was done. */
  onClose: (result: string | undefined, outcomeQuery?: Query) => void;
}

/** Confirms an action, and repeats its request until nothing remains or the user stops it. */
export function ActionDialog({ action, onClose }: ActionDialogProps): VNode {
  const { info } = useSession();
  const dialog = useRef<HTMLDialogElement>(null);
  const [phase, setPhase] = useState<'confirming' | 'running' | 'stopping'>('confirming');
  const [progress, setProgress] = useState<{ done: number; remaining: number }>();
  const [error, setError] = useState<string>();
  const outcome = useRef({ done: 0, isStopped: false, result: undefined as string | undefined }).current;
  const outcomeQuery = useRef<Query | undefined>(undefined);
  useLayoutEffect(() => dialog.current?.showModal(), []);

  /** Does not wait for the `close` event, which is queued and could dismiss the next action's dialog. */
  const close = (): void => {
    if (dialog.current === null) return;
    dialog.current.close();
    // A second Escape closes a dialog even if `cancel` prevents it.
    outcome.isStopped = true;
    onClose(outcome.result, outcomeQuery.current);
  };

  const run = async (form: HTMLFormElement): Promise<void> => {
    const fields = new FormData(form);
    const body = action.body(fields);
    setPhase('running');
    setError(undefined);
    try {
      for (let remaining = 1; remaining > 0 && !outcome.isStopped;) {
        const response = await post(action.route, body);
        outcome.done += response.done;
        remaining = response.remaining;
        const warnings = (response.warnings ?? []).map(capitalize);
        const stopped = remaining > 0 ? [`Stopped with ${formatNumber(remaining)} remaining.`] : [];
        const notes = [...stopped, ...warnings];
        if (outcome.done === 0 && notes.length === 0 && action.noEffectReason !== undefined)
          notes.push(action.noEffectReason);
        outcome.result = [action.describeResult(outcome.done), ...notes].join(' ');
        outcomeQuery.current = action.getOutcomeQuery?.(fields, outcome.done);
        setProgress({ done: outcome.done, remaining });
      }
      close();
    } catch (failure) {
      outcome.isStopped = false;
      setError(capitalize((failure as Error).message));
      setPhase('confirming');
    }
  };

  const cancel = (event: Event): void => {
    event.preventDefault();
    outcome.isStopped = true;
    if (phase === 'confirming') close();
    else setPhase('stopping');
  };

  const submit = (event: Event): void => {
    event.preventDefault();
    if (phase === 'confirming') void run(event.currentTarget as HTMLFormElement);
  };

  return (
    <dialog ref={dialog} aria-labelledby="dialog-title" onCancel={cancel} onClose={close}>
      <form class="stack" onSubmit={submit}>
        <div class="row">
          <h2 id="dialog-title" class="grow">
            {action.title}
          </h2>
          {info.label !== null && <span class="label">{info.label}</span>}
        </div>
        <fieldset class="stack" disabled={phase !== 'confirming'}>
          {action.content}
        </fieldset>
        {progress !== undefined && (
          <div class="dim small" role="status">
            {formatNumber(progress.done)} done, {formatNumber(progress.remaining)} remaining
            <progress aria-label="Progress" value={progress.done} max={progress.done + progress.remaining} />
          </div>
        )}
        {error !== undefined && (
          <p class="note error" role="alert">
            {error}
          </p>
        )}
        <div class="row buttons">
          <span class="grow dim small">Recorded as {info.user}</span>
          <button type="button" onClick={cancel}>
            {{ confirming: action.dismissLabel ?? 'Cancel', running: 'Stop', stopping: 'Stopping…' }[phase]}
          </button>
          <button class={action.isDestructive ? 'danger' : 'primary'} aria-disabled={phase !== 'confirming'}>
            {phase === 'confirming' ? action.confirmLabel : 'Working…'}
          </button>
        </div>
      </form>
    </dialog>
  );
}
