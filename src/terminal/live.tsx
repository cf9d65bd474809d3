/** A live view on a terminal: redrawn at an interval and on a resize, until q or ^C. */
import { useEffect, useState, type ReactNode } from 'react';
import { Box, Text, render, useApp, useInput, useWindowSize } from 'ink';
import { errorMessage } from '../base/errors.js';
import type { Tone, ToneLine } from './table.js';

/** The commands have checked for a terminal. By itself, ink would draw only the last frame where CI is set. */
const DRAWING = { interactive: true };

const COLOURS: Readonly<Record<Tone, string | undefined>> = {
  plain: undefined,
  strong: undefined,
  faint: undefined,
  good: 'green',
  doubtful: 'yellow',
  bad: 'red',
};
/** Rows of the terminal that are not for the picture: the footer, and the line of the cursor. */
const ROWS_KEPT = 2;
const ENTER_SCREEN = '\x1b[?1049h\x1b[H';
const LEAVE_SCREEN = '\x1b[?1049l';

export interface LiveView<T> {
  /** In the footer. */
  title: string;
  refreshMs: number;
  poll(): Promise<T>;
  /** The picture, ideally of no more than `rows` lines. */
  lines(value: T, size: { columns: number; rows: number }): ToneLine[];
  /** Advice for a picture that does not fit, shown beside the count of hidden lines. */
  moreHint?: string;
}

/**
 * Shows the view until the user quits. `full` uses the alternate screen and restores the terminal; `inline` leaves the
 * last picture. Rejects when look() throws.
 */
export async function showLive<T>(view: LiveView<T>, screen: 'full' | 'inline'): Promise<void> {
  if (screen === 'inline') return void (await render(<Live {...view} />, DRAWING).waitUntilExit());
  const leave = (): void => void process.stdout.write(LEAVE_SCREEN);
  process.stdout.write(ENTER_SCREEN);
  process.once('exit', leave);
  try {
    await render(<Live {...view} />, DRAWING).waitUntilExit();
  } finally {
    process.off('exit', leave);
    leave();
  }
}

function Live<T>({ title, refreshMs, poll, lines, moreHint }: LiveView<T>): ReactNode {
  const { exit } = useApp();
  const { columns, rows } = useWindowSize();
  const [seen, setSeen] = useState<{ value: T; at: Date } | null>(null);
  useInput((input) => {
    if (input === 'q' || input === 'Q') exit();
  });
  useEffect(() => {
    let ended = false;
    let timer: NodeJS.Timeout | undefined;
    const refresh = async (): Promise<void> => {
      try {
        const value = await poll();
        if (ended) return;
        setSeen({ value, at: new Date() });
        timer = setTimeout(() => void refresh(), refreshMs);
      } catch (err) {
        if (!ended) exit(err instanceof Error ? err : new Error(errorMessage(err)));
      }
    };
    void refresh();
    return () => {
      ended = true;
      clearTimeout(timer);
    };
  }, [poll, refreshMs, exit]);
  const height = Math.max(1, rows - ROWS_KEPT);
  const all = seen === null ? [] : lines(seen.value, { columns, rows: height });
  const shown = all.length > height ? all.slice(0, height - 1) : all;
  return (
    <Box flexDirection="column">
      {shown.map((line, i) => (
        <Text key={i} wrap="truncate">
          {line.length === 0
            ? ' '
            : line.map(({ text, tone }, k) => (
                <Text key={k} color={COLOURS[tone]} bold={tone === 'strong'} dimColor={tone === 'faint'}>
                  {text}
                </Text>
              ))}
        </Text>
      ))}
      {shown.length < all.length ? (
        <Text dimColor>{`${all.length - shown.length} more lines${moreHint ? `; ${moreHint}` : ''}`}</Text>
      ) : null}
      <Text dimColor wrap="truncate">
        {`${title}  ${seen === null ? 'asking' : seen.at.toTimeString().slice(0, 8)}  q: quit`}
      </Text>
    </Box>
  );
}
