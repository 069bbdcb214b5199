import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { StepReader } from '../../../../src/roles/scheduler/steps/step-reader.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';

const deadlineMs = 5_000;
const entries = Array.from({ length: 4_000 }, (_, at) => ({ at, closes: -1, appendMs: 0 }));
const record = { type: taskd.RecordType.RUN_STEP, value: taskd.RunStep.encode({ step: { name: 'a' } }).finish() };

/** Asks for the journal. Its log needs `recordMs` for each record. */
async function readPage(recordMs: number, isCancelled = false): Promise<{ count: number; usedMs: number }> {
  let usedMs = 0;
  const shared = async ({ length }: number[]): Promise<unknown[]> => {
    usedMs += length * recordMs;
    return Array(length).fill(record);
  };
  const core = { views: { journal: () => ({ run: 1, entries }) }, calls: { open: new Map() } };
  const queries = { whenApplied: (...args: (() => void)[]) => args.at(-1)!(), checkMayView: () => {} };
  const reader = new StepReader(new ManualClock(), { nameOf: () => 'shop' }, queries as never, {} as never);
  const page = await new Promise<taskd.IReadStepsResponse>((reply, fail) => {
    const call = { reply, fail, isCancelled, remainingMs: () => deadlineMs - usedMs };
    reader.read(
      { shard: 0, core, records: { shared }, sessions: { on() {} } } as never,
      new taskd.ReadStepsRequest(),
      call as never,
    );
  });
  return { count: page.entries!.length, usedMs };
}

t.test('a journal that is slow to read comes in smaller pages, each before its deadline', async (t) => {
  t.equal((await readPage(0.01)).count, entries.length, 'a fast log gives a whole page');
  for (const recordMs of [0.5, 2, 9, 50]) {
    const { count, usedMs } = await readPage(recordMs);
    t.ok(count > 0 && usedMs < deadlineMs, `${recordMs} ms for each record: ${count} entries after ${usedMs} ms`);
  }
});

t.test('the read of a journal ends when its caller has given up', async (t) => {
  t.equal((await readPage(0.01, true)).count, 64);
});
