/**
 * A balancing policy of your own: which replica does a read-only client get?
 *
 *   aurora lab run ./balancing-policy.mjs            compares it with the gateway's own, in a simulation
 *   aurora gateway --balance ./balancing-policy.mjs  uses it
 */
import { fewestSessions } from 'openaurora';

/** The reader with the least lag, among those that have at most two sessions more than the idlest. */
export function policy(readers) {
  const fewest = Math.min(...readers.map(({ sessions }) => sessions));
  const idle = readers.filter(({ sessions }) => sessions <= fewest + 2);
  return idle.reduce((best, one) => (one.lagMs < best.lagMs ? one : best)).name;
}

/** 10 000 sessions, 8 at a time, on replicas that fall behind the more they have to do. */
function simulate(choose) {
  const readers = ['r1', 'r2', 'r3'].map((name, i) => ({ name, sessions: 0, lagMs: 0, slowness: i + 1 }));
  const open = [];
  let [most, lag] = [0, 0];
  for (let i = 0; i < 10_000; i++) {
    if (open.length === 8) open.splice(Math.floor(Math.random() * 8), 1)[0].sessions--;
    for (const one of readers) one.lagMs = Math.random() * 10 * one.slowness * (one.sessions + 1);
    const chosen = choose(readers, Math.random);
    const reader = readers.find(({ name }) => name === chosen);
    reader.sessions++;
    open.push(reader);
    most += Math.max(...readers.map(({ sessions }) => sessions));
    lag += reader.lagMs;
  }
  return { 'lag that a client sees, ms': lag / 10_000, 'sessions on the busiest': most / 10_000 };
}

const point = (x, choose) => ({
  series: 'policies',
  x,
  prepare: async () => ({ measure: async () => simulate(choose) }),
});
const chart = (title, value, unit) => ({
  title,
  value,
  kind: 'bars',
  x: { title: 'Policy', unit: '' },
  y: { title: value.split(',')[0], unit },
});

export default {
  name: 'balancing-policy',
  question: 'Do clients see newer data when the gateway looks at the lag of replicas?',
  paper: 'None yet.',
  method: 'A simulation of three replicas, of which one is three times as slow as another.',
  expect: 'Less lag, for a little more load on the best replica.',
  points: () => [point('fewest sessions', fewestSessions), point('of my own', policy)],
  charts: [
    chart('How old is what a client sees?', 'lag that a client sees, ms', 'ms'),
    chart('How many sessions has the busiest replica?', 'sessions on the busiest', ''),
  ],
};
