/** Runs the planner without pauses. */
import { finish } from '../../src/engine/pages/rows/scan.js';
import { planInSteps, type Plan, type PlanInput } from '../../src/engine/placement/plan.js';

export function plan(input: PlanInput): Plan {
  return finish(planInSteps(input));
}
