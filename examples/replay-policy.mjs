/**
 * A replay policy of your own: when does a page get an image, so that readers find no long chain of changes?
 *
 *   aurora lab run ./replay-policy.mjs --quick       measures it against the production policy
 *
 * Storage nodes of the laboratory's clusters accept it as well: { switches: { replayPolicy:
 * '/path/of/this.mjs' } }.
 */

/** The longer the chain of a page already was, the longer it may become: hot pages get fewer images. */
export function policy({ blkno, changes }) {
  const isHot = blkno < 32;
  if (changes >= (isHot ? 512 : 128)) return 'now';
  return changes >= (isHot ? 128 : 16) ? 'idle' : 'later';
}

const POLICIES = {
  'as in production': { coalesce: { kind: 'demand', pageDeltas: 32, slruDeltas: 128 } },
  'of my own': { replay: policy },
};

/** A chart with a bar for each policy. */
const chart = (title, value, unit) => ({
  title,
  value,
  kind: 'bars',
  x: { title: 'Policy', unit: '' },
  y: { title: value.split(',')[0], unit },
});

export default {
  name: 'replay-policy',
  question: 'Are pages that change all the time worth fewer images?',
  paper: 'None yet.',
  method:
    'A recorded log is made into pages by both policies; then pages are read as often as they were changed.',
  expect: 'Less work for the storage node, and longer chains for those who read the hot pages.',
  points: () =>
    Object.entries(POLICIES).map(([name, options]) => ({
      series: 'policies',
      x: name,
      prepare: async (bench) => ({ measure: () => bench.replay(options) }),
    })),
  charts: [
    chart('What does it cost to make the pages?', 'time for 1 MB of log, ms', 'ms'),
    chart('What does it cost to read them?', 'read of a changed page, us', 'us'),
  ],
};
