import { ErrorCode } from '../../../src/base/errors.js';
import type { JournalEntry, Step } from '../../../src/worker/steps/journal-link.js';
import { givenBytesMax, JournalValues } from '../../../src/worker/steps/journal-values.js';
import { ValueCache } from '../../../src/worker/steps/value-cache.js';
import t from '../../support/tap.js';

const bytesOf = (index: number, size: number): Buffer => Buffer.alloc(size, index);

/** An execution that has read 200 results of this size. A page has ten entries. */
function execution(size: number, cache = new ValueCache(0)) {
  const stepAt = (i: number): Step => (size > 65_536 ? { valueArtifact: String(i) } : { value: bytesOf(i, size) });
  const journal: JournalEntry[] = Array.from({ length: 200 }, (_, i) => ({ id: 100 + i, step: stepAt(i) }));
  const loads = { entries: 0, artifacts: 0 };
  const source = {
    entries: async (from: number, isOneEnough: boolean) => {
      const page = journal.slice(from, from + (isOneEnough ? 1 : 10));
      loads.entries += page.length;
      return page;
    },
    artifact: async (digest: string) => {
      loads.artifacts++;
      return bytesOf(Number(digest), size);
    },
    loaded: () => {},
    isRunning: () => true,
  };
  const values = new JournalValues(source, cache, {}, 'run');
  const given = journal.map((entry, i) => values.given(entry, i));
  const isRight = async (i: number): Promise<boolean> =>
    bytesOf(i, size).equals(given[i]!.step.value ?? (await values.load(given[i]!.leftOut!)));
  return { journal, given, loads, isRight };
}

const orders = {
  forwards: (i: number) => i,
  backwards: (i: number) => 199 - i,
  scattered: (i: number) => (i * 77) % 200,
};

for (const size of [60_000, 100_000, 1_000_000]) {
  for (const [name, indexAt] of Object.entries(orders)) {
    t.test(`values of ${size} bytes that are used ${name} are read little ahead, and about once`, async (t) => {
      const { given, loads, isRight } = execution(size);
      t.ok(given.reduce((sum, { step }) => sum + (step.value?.length ?? 0), 0) <= givenBytesMax);
      let [wrong, aheadMax] = [0, 0];
      for (let i = 0; i < 200; i++) {
        if (!(await isRight(indexAt(i)))) wrong++;
        if (name === 'forwards') aheadMax = Math.max(aheadMax, loads.entries + loads.artifacts - i - 1);
      }
      t.equal(wrong, 0);
      t.ok(aheadMax * size <= 4 * 2 ** 20, `${aheadMax} ahead`);
      t.ok(loads.entries + loads.artifacts <= (name === 'forwards' ? 200 : 400), JSON.stringify(loads));
    });
  }
}

t.test('the next execution loads only the artifacts for which the cache had no room', async (t) => {
  const cache = new ValueCache(150 * 100_300);
  const counts = [];
  for (let round = 0; round < 3; round++) {
    const { loads, isRight } = execution(100_000, cache);
    for (let i = 0; i < 200; i++) await isRight(i);
    counts.push(loads.artifacts);
  }
  t.same(counts, [200, 50, 50]);
});

t.test("an execution that has lost its run doesn't get the value of another entry", async (t) => {
  const { journal, isRight } = execution(60_000);
  journal[150] = { ...journal[150]!, id: 999 };
  await t.rejects(isRight(150), { code: ErrorCode.CONFLICT });
  journal.length = 0;
  await t.rejects(isRight(190), { code: ErrorCode.CONFLICT });
});
