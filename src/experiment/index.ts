/**
 * The types of experiments. An experiment sets up and measures; the laboratory (the top directory lab/) runs it,
 * reports and cleans up. The types are defined here because the library exports them.
 */
export type * from './basics.js';
export type * from './bench.js';
export type * from './chart.js';
export type * from './experiment.js';
export type * from './server.js';
export type * from './workload.js';
