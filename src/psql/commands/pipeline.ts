/** The extended protocol by hand: parameters, prepared statements, pipelines. */
import type { PipelineStep } from '../pipeline.js';
import type { SendMode } from '../session.js';
import {
  fail,
  missingArgument,
  remainingArguments,
  type SlashCommand,
  type SlashContext,
  type SlashResult,
} from '../slash.js';

const PLAIN: SendMode = { kind: 'plain' };

/** Reports a command that needs its answer at once, when a pipeline is open. */
export function refusesPipeline({ session, name }: SlashContext): boolean {
  if (!session.wire || session.wire.pipeline === 'off') return false;
  session.error(`\\${name} not allowed in pipeline mode`);
  session.request.send = PLAIN;
  return true;
}

function runBind(context: SlashContext): SlashResult {
  context.session.request.send = { kind: 'parameters', values: remainingArguments(context) };
  return 'done';
}

/** \parse, \bind_named and \close_prepared: a statement's name comes first. */
function named(mode: (name: string, context: SlashContext) => SendMode, result: SlashResult): SlashCommand {
  return {
    run(context) {
      const { request } = context.session;
      request.send = PLAIN;
      const name = context.arg();
      if (name === null) return missingArgument(context);
      request.send = mode(name, context);
      return result;
    },
  };
}

function runSend({ session }: SlashContext): SlashResult {
  const { request, wire } = session;
  let problem: string | null = null;
  if (!wire || wire.pipeline === 'off') problem = '\\sendpipeline not allowed outside of pipeline mode';
  else if (request.send.kind !== 'parameters' && request.send.kind !== 'prepared')
    problem = '\\sendpipeline must be used after \\bind or \\bind_named';
  if (problem === null) return 'send';
  session.error(problem);
  request.send = PLAIN;
  return 'error';
}

function step(kind: Exclude<PipelineStep['kind'], 'results'>): SlashCommand {
  return {
    run({ session }) {
      session.request.send = { kind: 'pipeline', step: { kind } };
      return 'send';
    },
  };
}

function runGetResults(context: SlashContext): SlashResult {
  const { session } = context;
  const count = parseInt(context.arg() ?? '', 10) || 0;
  if (count < 0) return fail(session, '\\getresults: invalid number of requested results');
  session.request.send = { kind: 'pipeline', step: { kind: 'results', count } };
  return 'send';
}

export const pipelineCommands: Record<string, SlashCommand> = {
  bind: { run: runBind },
  parse: named((name) => ({ kind: 'prepare', name }), 'send'),
  bind_named: named(
    (name, context) => ({ kind: 'prepared', name, values: remainingArguments(context) }),
    'done',
  ),
  close_prepared: named((name) => ({ kind: 'close', name }), 'send'),
  startpipeline: step('start'),
  endpipeline: step('end'),
  syncpipeline: step('sync'),
  flush: step('flush'),
  flushrequest: step('flush-request'),
  sendpipeline: { run: runSend },
  getresults: { run: runGetResults },
};
