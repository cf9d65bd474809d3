/** Numbers and machines, as the manual shows them at both sizes. */
import type { Machine } from '../../lab/results/machine.js';

export const UNPUBLISHED = 'No run at this size has been published yet.';
const GIB = 1024 ** 3;

/** Two significant digits, or three from 100 on: rounds differ by more. */
export function digits(value: number): string {
  const kept = value >= 100 ? 3 : 2;
  return value.toLocaleString('en-US', { minimumSignificantDigits: kept, maximumSignificantDigits: kept });
}

export const count = (value: number): string => value.toLocaleString('en-US');

export const machineText = (machine: Machine): string =>
  `${machine.processors} processors (${machine.processor}), ${Math.round(machine.memoryBytes / GIB)} GiB, ${machine.fileSystem}, on which a sync takes ${digits(machine.syncMs)} ms. ` +
  `The load average at the start was ${machine.load.toFixed(1)}.`;
