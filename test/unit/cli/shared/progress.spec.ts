// @module-tag slow
import { PassThrough } from 'node:stream';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { Progress } from '../../../../lib/cli/shared/progress.js';

function terminal(isTTY: boolean) {
  const stream = Object.assign(new PassThrough(), {
    isTTY,
    columns: 80,
    cursorTo: () => true,
    clearLine: () => true,
    moveCursor: () => true,
  });
  return { stream, text: () => String(stream.read(stream.readableLength) ?? '') };
}

describe('Progress', () => {
  afterEach(() => void vi.useRealTimers());

  it('prints nothing for work that finishes quickly', () => {
    const { stream, text } = terminal(true);
    const progress = new Progress(stream);
    progress.show(1, 2);
    progress.show(2, 2);
    progress.stop();
    expect(text()).toBe('');
  });

  it('prints the progress of long work, only on a terminal', () => {
    vi.useFakeTimers();
    const [shown, hidden] = [terminal(true), terminal(false)].map(({ stream, text }) => {
      const progress = new Progress(stream);
      vi.advanceTimersByTime(600);
      progress.show(1, 4);
      progress.stop();
      return text();
    });
    expect(shown).toContain('1/4');
    expect(hidden).toBe('');
  });

  it('restores the terminal when the process is interrupted', () => {
    vi.useFakeTimers();
    const { stream, text } = terminal(true);
    const progress = new Progress(stream);
    vi.advanceTimersByTime(600);
    progress.show(1, 4);
    const [hidesCursor, cutsLines] = ['\u001b[?25l', '\u001b[?7l'];
    const shown = text();
    progress.stop();
    expect([shown.includes('1/4'), shown.includes(hidesCursor), shown.includes(cutsLines)]).toEqual([
      true,
      false,
      false,
    ]);
  });
});
