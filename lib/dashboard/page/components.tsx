import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { UnavailableSource } from '../../admin/api/common.js';
import { capitalize } from './format.js';
import type { ApiError } from './api.js';
import { useSession } from './session.js';
import type { Resource } from './use-resource.js';

const icons = {
  error: 'M2.5 2.5l7 7m0-7l-7 7',
  warning: 'M6 2v5m0 2.8v.2',
  ok: 'M2 6.5l2.8 2.8L10 3',
  waiting: 'M6 1.2a4.8 4.8 0 100 9.6 4.8 4.8 0 000-9.6M6 3.8V6l1.5 1.2',
  paused: 'M4 2.5v7m4-7v7',
  info: 'M6 5.3V10M6 2.2v.2',
};

export type Tone = keyof typeof icons;

/** A state as an icon and a word, so that it does not depend on color. */
export function Tag({ tone, children }: { tone: Tone; children: ComponentChildren }): VNode {
  return (
    <span class={`tag ${tone}`}>
      <svg viewBox="0 0 12 12" aria-hidden="true">
        <path d={icons[tone]} />
      </svg>
      {children}
    </span>
  );
}

const failureLabels: Readonly<Record<number, string>> = {
  400: 'Invalid',
  401: 'Denied',
  403: 'Denied',
  404: 'Not found',
};

interface LoadedProps<Data> {
  resource: Resource<Data>;
  /** What is loaded, such as "Dead letters". */
  name: string;
  children: (data: Data) => ComponentChildren;
}

/** Shows a resource's loading and failed states. After a failed refresh the last data stays, marked as outdated. */
export function Loaded<Data>({ resource: { data, error, reload }, name, children }: LoadedProps<Data>): VNode {
  return (
    <>
      {error !== undefined && (
        <div class="failure row" role="alert">
          <Tag tone="error">{failureLabels[error.status ?? 0] ?? 'Unavailable'}</Tag>
          <p class="grow">
            <b>{name} could not be loaded.</b> {describeError(error)}
            {data !== undefined && <span class="block small">The data below is outdated.</span>}
          </p>
          <button onClick={reload}>Try again</button>
        </div>
      )}
      {data !== undefined && children(data)}
      {data === undefined && error === undefined && (
        <p class="empty dim" role="status">
          Loading…
        </p>
      )}
    </>
  );
}

/** The labels of the form fields, by the name of their parameter. */
const fieldLabels: Readonly<Record<string, string>> = {
  service: 'Service',
  subject: 'Subject',
  subjects: 'Subjects',
  id: 'Event id',
  key: 'Key',
  where: 'Payload field',
  sequence: 'Sequence',
  since: 'Within',
  q: 'Search',
};

function describeError({ message }: ApiError): string {
  return capitalize(message.replace(/^parameter "(\w+)"/, (whole, name: string) => fieldLabels[name] ?? whole));
}

interface FilterInputProps {
  name: string;
  label: string;
  /** The filter in the URL. */
  value: string | undefined;
  isSearch?: boolean;
}

/** Keeps what is typed while the page refreshes, and shows the URL's value after each navigation. */
export function FilterInput({ name, label, value = '', isSearch = false }: FilterInputProps): VNode {
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => {
    const reset = (): void => {
      if (input.current !== null) input.current.value = value;
    };
    reset();
    addEventListener('popstate', reset);
    return () => removeEventListener('popstate', reset);
  }, [value]);
  const props = { ref: input, name, 'aria-label': label, placeholder: label };
  return isSearch ? <input {...props} type="search" class="wide" /> : <input {...props} />;
}

export function Unavailable({ sources }: { sources: readonly UnavailableSource[] }): VNode {
  return (
    <>
      {sources.map(({ name, message }) => (
        <div class="failure row" role="alert" key={name + message}>
          <Tag tone="error">Unavailable</Tag>
          {message.startsWith(name) ? (
            <b class="grow">{capitalize(message)}</b>
          ) : (
            <p class="grow">
              <b>{capitalize(name)}</b>
              <span class="block small">{capitalize(message)}</span>
            </p>
          )}
        </div>
      ))}
    </>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): VNode {
  return (
    <div class="empty">
      <b>{title}</b>
      <p class="dim">{children}</p>
    </div>
  );
}

/** A list may shrink while one of its later pages is open. */
export function PastTheEnd(): VNode {
  return <Empty title="Nothing more">The list ends before this page.</Empty>;
}

interface CardProps {
  title: string;
  hint?: ComponentChildren;
  aside?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, hint, aside, children }: CardProps): VNode {
  return (
    <section class="card" aria-label={title}>
      <div class="head row">
        <h2>{title}</h2>
        <span class="hint dim small">{hint}</span>
        {aside}
      </div>
      {children}
    </section>
  );
}

/** Links that choose one view of a card. */
export function Views({ links, current }: { links: Readonly<Record<string, string>>; current: string }): VNode {
  return (
    <span class="views">
      {Object.entries(links).map(([label, to]) => (
        <a href={to} aria-current={label === current || undefined} key={label}>
          {label}
        </a>
      ))}
    </span>
  );
}

interface PagerProps {
  cursor: string | undefined;
  next: string | undefined;
  toHref: (cursor: string | undefined) => string;
}

export function Pager({ cursor, next, toHref }: PagerProps): VNode | null {
  if ((cursor ?? next) === undefined) return null;
  return (
    <div class="foot row">
      {cursor !== undefined && (
        <a class="button quiet" href={toHref(undefined)}>
          First page
        </a>
      )}
      {next !== undefined && (
        <a class="button quiet" href={toHref(next)}>
          Next page
        </a>
      )}
    </div>
  );
}

interface TableProps {
  label: string;
  /** A leading `>` aligns a column to the right; a leading `_` shows its title only to screen readers. */
  columns: readonly string[];
  children: ComponentChildren;
}

/**
 * On a phone, each row becomes a block, and a cell shows its `data-label`. The wrapper takes focus, so that the keyboard
 * can scroll a table that is wider than the screen.
 */
export function Table({ label, columns, children }: TableProps): VNode {
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={label}>
      <table class="stacked">
        <thead>
          <tr>
            {columns.map((column) => (
              <th scope="col" class={column.startsWith('>') ? 'num' : undefined} key={column}>
                <span class={column.startsWith('_') ? 'sr' : undefined}>{column.replace(/^[>_]/, '')}</span>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}

function CopyButton({ text, children }: { text: string; children: ComponentChildren }): VNode {
  const { notify } = useSession();
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      notify('Copied.');
    } catch {
      // Browsers offer the clipboard only over HTTPS and on loopback.
      notify(`Copy this: ${text}`);
    }
  };
  return (
    <button class="quiet" onClick={() => void copy()}>
      {children}
    </button>
  );
}

export function CopyLink({ to }: { to: string }): VNode {
  return <CopyButton text={location.origin + location.pathname + to}>Copy link</CopyButton>;
}

export function TraceLink({ url }: { url: string | undefined }): VNode | null {
  if (url === undefined) return null;
  return (
    <a class="button quiet" href={url} target="_blank" rel="noreferrer">
      Open trace
    </a>
  );
}

/** Calls `onSubmit` with the form's trimmed fields. The content security policy forbids real submissions. */
export function handleSubmit(onSubmit: (fields: Partial<Record<string, string>>) => void): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    const fields = [...new FormData(event.currentTarget as HTMLFormElement)] as [string, string][];
    onSubmit(Object.fromEntries(fields.map(([name, value]) => [name, value.trim()])));
  };
}
