/** Reads the file of a trace. It may come from anywhere, so every event is checked. */
import { open } from 'node:fs/promises';
import { DbError, errnoWords, isDbError } from '../../base/errors.js';
import { FIRST_LINE, FORMAT, LAST_LINE_BEGINS, REQUEST_BEGINS } from './perfetto.js';
import { Trace } from './trace.js';
import { LIMIT_MAX, SOURCES, type TraceEvent, type TraceHeader } from './types.js';

type Fields = Readonly<Record<string, unknown>>;

/** Throws TRACE_FILE. */
export async function readTrace(file: string): Promise<Trace> {
  const bad = (why: string, cause?: unknown): DbError =>
    new DbError('TRACE_FILE', `cannot read the trace "${file}": ${why}`, {
      reaction: 'usage',
      hint: 'Name a file as "aurora trace" wrote it, with one event on each line.',
      cause,
    });
  const events: TraceEvent[] = [];
  let number = 0;
  try {
    const handle = await open(file);
    try {
      for await (const text of handle.readLines({ autoClose: false })) {
        const line = text.trim();
        if (++number === 1 && line !== FIRST_LINE) throw bad('it does not begin like one');
        if (line.startsWith(REQUEST_BEGINS)) {
          const { args } = JSON.parse(line.replace(/,$/, '')) as Fields;
          if (!isEvent(args)) throw bad(`line ${number} is not a valid event`);
          if (events.push(args) > LIMIT_MAX) throw bad(`it has more than ${LIMIT_MAX} events`);
        } else if (line.startsWith(LAST_LINE_BEGINS)) {
          const { format, ...header } = JSON.parse(line.slice(LAST_LINE_BEGINS.length, -1)) as Fields;
          if (format !== FORMAT)
            throw bad(`it is of format ${JSON.stringify(format)}, and this release reads ${FORMAT}`);
          if (!isHeader(header)) throw bad(`line ${number} does not describe a trace`);
          return new Trace({ ...header, events });
        }
      }
    } finally {
      await handle.close();
    }
  } catch (cause) {
    if (isDbError(cause)) throw cause;
    throw bad(cause instanceof SyntaxError ? `line ${number} is not JSON` : errnoWords(cause), cause);
  }
  throw bad(number === 0 ? 'it is empty' : 'its end is missing');
}

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;
const isText = (value: unknown): value is string => typeof value === 'string';
const isAmount = (value: unknown): boolean => Number.isFinite(value) && (value as number) >= 0;
const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0;
const isLsn = (value: unknown): boolean => isText(value) && /^[\dA-F]{1,8}\/[\dA-F]{1,8}$/.test(value);

function isHeader(value: Fields): value is Fields & TraceHeader {
  const { compute, volumeId, openaurora, begunAt, durationMs, sample, lost, notes } = value;
  return (
    [compute, volumeId, openaurora, begunAt].every(isText) &&
    [durationMs, sample, lost].every(isAmount) &&
    Array.isArray(notes) &&
    notes.every(isText)
  );
}

function isFetch(value: unknown): boolean {
  if (!isObject(value)) return false;
  const { node, first, count, lsn, deltas } = value;
  return isText(node) && isLsn(lsn) && [first, count, deltas].every(isCount);
}

function isEvent(value: unknown): value is TraceEvent {
  if (!isObject(value)) return false;
  const { kind, atMs, ms, stages, pid, lsn, node, file, first, count, fetches, source, pages } = value;
  if (!isObject(stages) || ![atMs, ms, ...Object.values(stages)].every(isAmount)) return false;
  if (kind === 'commit') return isCount(pid) && isLsn(lsn) && (node === null || isText(node));
  if (!isText(file) || ![first, count].every(isCount) || !Array.isArray(fetches) || !fetches.every(isFetch))
    return false;
  if (kind === 'prefetch') return true;
  const hasPages = isObject(pages) && Object.values(pages).every(isCount);
  return kind === 'read' && isCount(pid) && hasPages && SOURCES.some((one) => one === source);
}
