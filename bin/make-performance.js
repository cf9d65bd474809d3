#!/usr/bin/env node
/**
 * Writes the figures of the README and of docs/research/PERFORMANCE.md, and the chart, from docs/performance.json, as
 * "npm run bench" does after a run. test/lab/headline.test.ts fails if they differ.
 *
 *   node bin/make-performance.js      (after npm run build)
 */
import path from 'node:path';
import { publish } from '../dist/bench/headline/manual.js';

console.log(`Wrote ${publish(path.dirname(import.meta.dirname)).join(', ')}.`);
