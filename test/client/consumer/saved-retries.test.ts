import { offsetMetadataBytesMax } from '../../../src/base/limits.js';
import { RetryLedger } from '../../../src/client/consumer/retry-ledger.js';
import { readSavedRetries, type SavedFailure, writeSavedRetries } from '../../../src/client/consumer/saved-retries.js';
import { PartitionWork } from '../../../src/client/consumer/work-queue.js';
import { writeOffsetNote } from '../../../src/model/offset-note.js';
import t from '../../support/tap.js';

const nowMs = 1_900_000_000_000;

function failure(offset: number, error = 'no answer'): SavedFailure {
  return {
    offset,
    attempts: 2,
    firstError: error,
    lastError: error,
    firstFailedAtMs: nowMs,
    lastFailedAtMs: nowMs + 100,
  };
}

t.test('an outage that fails thousands of records is saved whole', async (t) => {
  const failures = Array.from({ length: 2_000 }, (_, i) => failure(10 + i));
  const saved = { newestMs: nowMs, failures, done: [2_010, 9_000] };
  t.strictSame(readSavedRetries(writeSavedRetries(saved)), saved);
});

t.test("what doesn't fit is left out from the end", async (t) => {
  const offsets = Array.from({ length: 10_000 }, (_, i) => 1_000 * i + ((i * i * 7_919) % 997));
  const failures = offsets.map((offset) => failure(offset, `row ${offset} 的错误`.repeat(40)));
  const retries = writeSavedRetries({
    newestMs: nowMs,
    failures,
    done: offsets.flatMap((each) => [each + 1, each + 2]),
  });
  t.ok(writeOffsetNote({ crashes: 'began 999', hold: 'retry', retries }).length <= offsetMetadataBytesMax);
  const kept = readSavedRetries(retries)!.failures.map(({ offset }) => offset);
  t.ok(kept.length > 100);
  t.same(kept, offsets.slice(0, kept.length));
});

t.test('a foreign note is ignored', async (t) => {
  for (const text of ['', 'checkpoint 7', 'H4sIAAAA']) t.equal(readSavedRetries(text), undefined);
});

t.test('records that got the saved offsets after a restore are not skipped', async (t) => {
  const saved = writeSavedRetries({ newestMs: nowMs, failures: [failure(1)], done: [2, 9] });
  const ledger = new RetryLedger(new PartitionWork(7, 0, 1), saved, true);
  t.same([ledger.reads(1, nowMs), ledger.inherited(2), ledger.reads(3, nowMs + 1)], [true, 'done', false]);
  t.same(readSavedRetries(ledger.text())?.done, []);
});
