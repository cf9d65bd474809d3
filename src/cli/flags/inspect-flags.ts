/** Flags, output and interruption for the inspect commands. */
import type { Writable } from 'node:stream';
import { Flags } from '@oclif/core';
import { parseLsn, type Lsn } from '../../engine/lsn.js';

export const lsnFlag = Flags.custom<Lsn>({ helpValue: 'LSN', parse: async (text) => parseLsn(text) });

/** A number of seconds, fractions allowed. */
export const secondsFlag = Flags.custom<number, { min: number; max: number }>({
  helpValue: 'SECONDS',
  parse: async (text, _context, { min, max }) => {
    const value = /^\d*\.?\d+$/.test(text) ? Number(text) : NaN;
    if (value >= min && value <= max) return value;
    throw new Error(`expected a number of seconds from ${min} to ${max}, not "${text}"`);
  },
});

/**
 * Returns a write function that respects back-pressure. It resolves to false once writes fail, because the
 * reader has exited (`| head`) or the disk is full. run-command.ts reports the latter.
 */
export function outputWriter(out: Writable): (text: string) => Promise<boolean> {
  let gone = false;
  let wake: () => void = () => undefined;
  out.on('error', () => {
    gone = true;
    wake();
  });
  return async (text) => {
    if (!gone && !out.write(text)) {
      await new Promise<void>((resolve) => {
        wake = resolve;
        out.once('drain', resolve);
      });
    }
    return !gone;
  };
}

/** Runs `work` with a signal that ^C fires. */
export async function untilInterrupted<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const stop = new AbortController();
  const onSignal = (): void => stop.abort();
  process.once('SIGINT', onSignal);
  process.once('SIGTERM', onSignal);
  try {
    return await work(stop.signal);
  } finally {
    process.off('SIGINT', onSignal);
    process.off('SIGTERM', onSignal);
  }
}
