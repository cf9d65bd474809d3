/**
 * Policies that give seeded random advice, as bad as it may be. With two seeds in three, some of them also fail
 * after a while: they throw, or answer nonsense.
 */
const NONSENSE = [
  undefined,
  NaN,
  'soon',
  {},
  [{}],
  [{ file: '../../x', first: 0, count: 1 }],
  [{ first: 0.5, count: -1 }],
];

export function policies({ seed }) {
  let state = seed;
  const below = (n) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * n);
  };
  const pick = (all) => all[below(all.length)];
  const some = (most, make) => Array.from({ length: below(most + 1) }, make);
  const seen = [];

  const prefetch = ({ file, first }) => {
    seen[below(Math.min(seen.length + 1, 64))] = file;
    return some(3, () =>
      below(3) === 0
        ? { file: pick(seen), first: below(600) - 20, count: below(40) }
        : { first: first + below(200) - 100, count: below(below(8) === 0 ? 300 : 20) },
    );
  };
  const imageTime = () => pick(['now', 'idle', 'idle', ...Array(12).fill('later')]);
  const all = {
    readAhead: {
      onRead: prefetch,
      onHint: prefetch,
      onNeighbours: (request) => (below(4) === 0 ? null : prefetch(request)),
    },
    cache: {
      keeps: () => below(4) !== 0,
      evict: ({ files }) =>
        some(files.length === 0 ? 0 : 40, () => {
          const { file, count } = pick(files);
          return {
            file: below(8) === 0 ? (pick(seen) ?? file) : file,
            first: below(count + 2),
            count: below(300),
            onlyCold: below(4) === 0,
          };
        }),
      onWrite: (blocks) => void (blocks.file = ''),
      onRead: (read) => void (read.first = -1),
    },
    routing: { choose: (nodes) => pick(nodes).id },
    images: { onChange: imageTime, onRead: imageTime, onHeavy: imageTime },
  };

  for (const policy of seed % 3 === 1 ? [] : Object.values(all)) {
    const [name, method] = pick(Object.entries(policy));
    let left = below(2) === 0 ? Infinity : below(2000);
    policy[name] = (...given) => {
      if (left-- > 0) return method(...given);
      if (below(2) === 0) throw new Error('a random policy gives up');
      return pick(NONSENSE);
    };
  }
  return all;
}
