/** results.json: every single measurement of a run, with all that is needed to read it without this program. */
import { statSync } from 'node:fs';
import path from 'node:path';
import { isObject } from '../../src/base/rules.js';
import { DbError, errorMessage, errnoWords } from '../../src/base/errors.js';
import { MEBIBYTE, readUserText } from '../../src/base/user-file.js';
import type { Setup } from '../servers/bench.js';
import type { Axis, Chart, Experiment, Plan, Round } from '../../src/experiment/index.js';
import type { Provenance } from './machine.js';
import { isChartKind, isList, isText, valueFlaw, type Fields } from './shapes.js';

/** Format 1 is a subset of it, without distributions, timelines, stacked bars and baselines. */
export const FORMAT = 2;
export const RESULTS = 'results.json';
const RESULTS_BYTES_MAX = 128 * MEBIBYTE;

export interface Results extends Provenance {
  readonly format: 1 | typeof FORMAT;
  readonly openaurora: string;
  /** How the sources of that build differed from its commit, as a patch. */
  readonly uncommitted?: string;
  /** ISO 8601. */
  readonly begunAt: string;
  readonly plan: Plan;
  readonly experiments: readonly Measured[];
  /** Experiments that failed. `experiments` has the groups that they had finished, as partial. */
  readonly failed: readonly { readonly name: string; readonly reason: string }[];
}

/** An experiment with its measurements. */
export interface Measured extends Pick<
  Experiment,
  'name' | 'question' | 'paper' | 'method' | 'expect' | 'charts'
> {
  readonly tookMs: number;
  /** It has failed or was interrupted, and has only the points of the groups that had finished. */
  readonly isPartial?: true;
  readonly points: readonly MeasuredPoint[];
}

/** The name of an experiment in tables. */
export const markedName = ({ name, isPartial }: Measured): string => (isPartial ? `${name} (partial)` : name);

export interface MeasuredPoint {
  readonly series: string;
  readonly x: number | string;
  /** The servers that were set up for it. Points that share them name them once, at the first. */
  readonly servers: readonly Setup[];
  readonly rounds: readonly Round[];
  /** What casts doubt on its figures. Each begins with its round. */
  readonly warnings?: readonly string[];
}

/**
 * Reads the results from a directory that `aurora lab run` wrote, or from the file in it. Throws LAB_RESULTS.
 */
export function readResults(place: string): Results {
  const bad = (why: string, cause?: unknown): DbError =>
    new DbError('LAB_RESULTS', `cannot read the results in "${place}": ${why}`, {
      reaction: 'usage',
      hint: 'Name a directory that "aurora lab run" has written, or the results.json in it.',
      cause,
    });
  let value: unknown;
  try {
    const isDirectory = statSync(place).isDirectory();
    value = JSON.parse(readUserText(isDirectory ? path.join(place, RESULTS) : place, RESULTS_BYTES_MAX));
  } catch (cause) {
    throw bad(
      cause instanceof SyntaxError ? `it is not JSON: ${errorMessage(cause)}` : errnoWords(cause),
      cause,
    );
  }
  const format = isObject(value) ? value['format'] : undefined;
  if (typeof format === 'number' && format > FORMAT)
    throw bad(`they are of format ${format}, and this release reads up to ${FORMAT}`);
  const problem = format === 1 || format === FORMAT ? firstFlaw(value) : 'they have no format';
  if (problem !== null) throw bad(problem);
  return value as Results;
}

const isNumber = (value: unknown): boolean => typeof value === 'number';

/** Describes the first flaw of the results, or returns null. Another program may have written the file. */
function firstFlaw(value: unknown): string | null {
  if (!isObject(value)) return 'they are not an object';
  const { machine, plan, experiments, failed } = value;
  if (!isText(value['openaurora']) || !isText(value['begunAt'])) return 'they name no release or no time';
  if (!isMachine(machine)) return 'they do not say what machine they are from';
  const { hosts = [], sources = {}, postgres = '', uncommitted = '' } = value;
  if (!isText(uncommitted)) return '"uncommitted" is not a text';
  if (!isList(hosts, isHost)) return '"hosts" is not a list of hosts';
  if (!isText(postgres) || !isObject(sources) || !Object.values(sources).every(isText))
    return '"postgres" or one of "sources" is not a text';
  if (!isObject(plan) || typeof plan['quick'] !== 'boolean' || !hasNumbers(plan, ['rounds', 'seconds']))
    return 'they do not say how much was measured';
  if (!isList(failed, (one) => isObject(one) && isText(one['name']) && isText(one['reason'])))
    return '"failed" is not a list of experiments';
  if (!Array.isArray(experiments)) return '"experiments" is not a list';
  for (const one of experiments as unknown[])
    if (!isMeasured(one)) return `experiment ${String(isObject(one) ? one['name'] : one)} is not complete`;
  return null;
}

function hasNumbers(object: Fields, fields: readonly string[]): boolean {
  return fields.every((field) => isNumber(object[field]));
}

function isMachine(value: unknown): boolean {
  return (
    isObject(value) &&
    hasNumbers(value, ['processors', 'memoryBytes', 'syncMs', 'load']) &&
    ['processor', 'system', 'node', 'folder', 'fileSystem'].every((field) => isText(value[field]))
  );
}

function isHost(value: unknown): boolean {
  if (!isObject(value)) return false;
  const { name, address, roles, machine, roundTripMs, postgres = '' } = value;
  const hasTrips = isObject(roundTripMs) && Object.values(roundTripMs).every(isNumber);
  return [name, address, postgres].every(isText) && isList(roles, isText) && isMachine(machine) && hasTrips;
}

function isMeasured(value: unknown): value is Measured {
  if (!isObject(value) || !isNumber(value['tookMs'])) return false;
  const texts = ['name', 'question', 'paper', 'method', 'expect'];
  const { charts, points } = value;
  if (!texts.every((field) => isText(value[field]))) return false;
  if (!isList(charts, isChart) || !isList(points, isPoint)) return false;
  return (charts as Chart[]).every(({ kind, series }) => {
    const shown = (points as MeasuredPoint[]).filter((point) => series?.includes(point.series) ?? true);
    return kind !== 'lines' || shown.every(({ x }) => isNumber(x));
  });
}

function isPoint(value: unknown): value is MeasuredPoint {
  return (
    isObject(value) &&
    isText(value['series']) &&
    (isText(value['x']) || isNumber(value['x'])) &&
    isList(value['servers'], isObject) &&
    isList(value['warnings'] ?? [], isText) &&
    isList(
      value['rounds'],
      (round) => isObject(round) && Object.values(round).every((one) => valueFlaw(one) === null),
    )
  );
}

/** Less strict than chartFlaw(), because earlier releases stored fields that they did not know. */
function isChart(value: unknown): value is Chart {
  return (
    isObject(value) &&
    isText(value['title']) &&
    (isText(value['value']) || (isObject(value['value']) && Object.values(value['value']).every(isText))) &&
    isChartKind(value['kind']) &&
    (value['baseline'] === undefined || isText(value['baseline'])) &&
    isAxis(value['x']) &&
    isAxis(value['y']) &&
    (value['series'] === undefined || isList(value['series'], isText))
  );
}

function isAxis(value: unknown): value is Axis {
  return isObject(value) && isText(value['title']) && isText(value['unit']);
}
