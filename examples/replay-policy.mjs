/**
 * A replay policy of your own: when does a page get an image, so that readers find no long chain of changes?
 *
 *   aurora lab run ./replay-policy.mjs --quick       measures it against the default policy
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
  // Makes an image after a read that has met a long chain. A policy of your own replaces that too.
  default: {},
  'of my own': { replay: policy },
};

/** A chart with a bar for each policy. */
const chart = (title, value, y) => ({
  title,
  value,
  kind: 'bars',
  x: { title: 'Policy', unit: '' },
  y,
});

export default {
  name: 'replay-policy',
  question: 'Are pages that change all the time worth fewer images?',
  paper: 'None yet.',
  method:
    'Recorded WAL is made into pages by both policies. Then pages are read once, and again as often as they were changed.',
  expect: 'Images that are made before anybody asks speed up the first read of a page. Later reads gain little, since by default the first one causes an image.',
  points: () =>
    Object.entries(POLICIES).map(([name, options]) => ({
      series: 'policies',
      x: name,
      prepare: async (bench) => ({ measure: () => bench.replay(options) }),
    })),
  charts: [
    chart('What does it cost to make the pages?', 'processor time for 1 MB of log, ms', {
      title: 'Processor time for 1 MB of WAL',
      unit: 'ms',
    }),
    chart(
      'What does it cost to read them?',
      { 'first read': 'first read of a page, us', 'later reads': 'read of a changed page, us' },
      { title: 'Time of a read, median', unit: 'us' },
    ),
  ],
};
