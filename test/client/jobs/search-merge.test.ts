import { ErrorCode } from '../../../src/base/errors.js';
import {
  formatSearchCursor,
  parseSearchCursor,
  type RunPosition,
  SearchMerge,
  type SourcePage,
} from '../../../src/client/jobs/search-merge.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

/** A run is in its shard until the question `evictedAt`, and in the history from the question `copiedAt`. */
interface Moving extends RunPosition {
  readonly copiedAt: number;
  readonly evictedAt: number;
  readonly matches: boolean;
}

type Copy = Moving & { readonly from: 'shard' | 'history' };

const compare = (a: RunPosition, b: RunPosition): number =>
  a.createdMs - b.createdMs || a.shard - b.shard || a.run - b.run;

/** A source looks at `count` runs, so its page can be empty. */
function pageOf(has: Moving[], from: Copy['from'], before: RunPosition | undefined, count: number): SourcePage<Copy> {
  const below = has.filter((run) => before === undefined || compare(run, before) < 0);
  const runs = below.slice(0, count).flatMap((run) => (run.matches ? { ...run, from } : []));
  return { runs, next: below.length > count ? below[count - 1] : undefined };
}

const movingRuns = fc
  .array(fc.tuple(fc.nat(6), fc.nat(2), fc.nat(30), fc.nat(3), fc.boolean()), { maxLength: 60, size: 'max' })
  .map((all) =>
    all
      .map(([createdMs, shard, copiedAt, stay, matches], run): Moving => {
        return { createdMs, shard, run, copiedAt, evictedAt: copiedAt + stay, matches };
      })
      .sort((a, b) => compare(b, a)),
  );
const counts = fc.array(fc.integer({ min: 1, max: 9 }), { minLength: 1 });

t.test('each run comes once and in order, while runs move to the history and the search is resumed', async () => {
  await fc.assert(
    fc.property(movingRuns, counts, fc.array(fc.boolean()), (runs, sizes, resumes) => {
      const found: Copy[] = [];
      let now = 0;
      const count = (): number => sizes[now++ % sizes.length]!;
      const begin = (cursor?: string): SearchMerge<Copy> => {
        const merge = new SearchMerge<Copy>((run) => run, cursor === undefined ? undefined : parseSearchCursor(cursor));
        merge.addShard(0);
        return merge;
      };
      for (let merge = begin(); now < 10_000;) {
        const question = merge.question();
        if (question.to === 'shards') {
          if (question.shards.length === 0) return false;
          for (const { shard, before } of question.shards) {
            const has = runs.filter((run) => run.shard === shard && now < run.evictedAt);
            merge.shardAnswered(shard, pageOf(has, 'shard', before, count()));
            // The home shard names the extra shards.
            for (const extra of [1, 2]) merge.addShard(extra);
          }
          continue;
        }
        const has = runs.filter((run) => now >= run.copiedAt && run.createdMs >= question.sinceMs);
        const page = merge.historyAnswered(pageOf(has, 'history', question.before, count()));
        found.push(...page.runs);
        if (page.next === undefined) break;
        if (resumes[now % resumes.length]) merge = begin(formatSearchCursor(page.next));
      }
      const isStale = found.some((run) => run.from === 'history' && now < run.evictedAt);
      return !isStale && `${found.map(({ run }) => run)}` === `${runs.flatMap((run) => (run.matches ? run.run : []))}`;
    }),
    { numRuns: 500 },
  );
});

t.test('a cursor that is cut, changed or of another kind is refused', async (t) => {
  const position = { createdMs: 1.8e12, shard: 15, run: Number.MAX_SAFE_INTEGER };
  const cursor = formatSearchCursor(position);
  t.same(parseSearchCursor(cursor), position);
  for (const wrong of ['', null, 7, '3:42', cursor.slice(0, -1), cursor.replace('.f.', '.e.'), `${cursor} `]) {
    t.throws(() => parseSearchCursor(wrong), { code: ErrorCode.INVALID, message: /not a cursor/ });
  }
});
