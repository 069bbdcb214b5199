import assert from 'node:assert/strict';
import type { Arbitrary } from 'fast-check';
import { joinPayload } from '../../../../src/model/values/trailer.js';
import type { Range } from '../../../../src/net/wire/fields.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { Entry } from '../../../../src/roles/broker/history/entry.js';
import type { RunSnapshot } from '../../../../src/roles/scheduler/core/queries/snapshots.js';
import { historyEntry } from '../../../../src/roles/scheduler/history/history-entry.js';
import { runView } from '../../../../src/roles/scheduler/queries/run-view.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

const large = fc.oneof(fc.nat(300), fc.nat(), fc.maxSafeNat());
const small = fc.nat(200);
const text = fc.oneof(fc.string(), fc.string({ unit: 'binary', maxLength: 200, size: 'max' }));
const bytes = fc.oneof(fc.uint8Array(), fc.uint8Array({ maxLength: 8_192, size: 'max' }));
const runs = fc.record({
  ...{ run: large, dueMs: large, createdMs: large, startedMs: large, endedMs: large, causeAt: large },
  links: fc.constantFrom(null, { key: 'k', parent: 0, part: 3, parts: { total: 8 } }),
  waitReason: fc.constant(undefined),
  ...{ state: small, attempt: small, attemptsMax: small, lost: small, stops: small, priority: small },
  ...{ job: text, processor: text, workerId: text, timeoutMs: small, delaysMs: fc.array(fc.nat()) },
}) as unknown as Arbitrary<RunSnapshot>;
const details = fc.record({ arguments: bytes, result: bytes, error: text, replayOf: fc.option(large) });

t.test('entries have the same bytes as with the generated codec, and the broker reads them', async () => {
  const entry = new Entry();
  await fc.assert(
    fc.property(small, text, runs, details, (shard, app, run, more) => {
      const value = Buffer.from(historyEntry(shard, app, run, more));
      const view = { ...runView(shard, app, run), ...more };
      assert.deepEqual(value, taskd.EndedRun.encode({ run: view, cause: run.causeAt, detailPieces: 0 }).finish());

      assert.ok(entry.read(value));
      assert.deepEqual(
        [entry.shard, entry.run, entry.cause, entry.state, entry.endedMs, entry.replayOf],
        [shard, run.run, run.causeAt, run.state, run.endedMs, more.replayOf ?? -1],
      );
      const part = ({ start, end }: Range) => value.subarray(start, end);
      assert.deepEqual(
        [entry.app, entry.job, entry.processor, entry.worker, entry.error, entry.arguments, entry.result].map(part),
        [app, run.job, run.processor, run.workerId, more.error, more.arguments, more.result].map((f) => Buffer.from(f)),
      );
      assert.ok(!entry.read(value.subarray(0, -1)), 'a cut entry is refused');
    }),
  );
});

t.test('a payload that is cut inside its trailer keeps only its JSON', async (t) => {
  const json = JSON.stringify('x'.repeat(8_180));
  const payload = joinPayload(json, '"URL"');
  const more = { arguments: payload, result: payload, error: '', replayOf: null };
  const { run, resultBytes } = taskd.EndedRun.decode(
    historyEntry(0, 'shop', (await fc.sample(runs, { numRuns: 1 }))[0]!, more),
  );
  t.same(
    [`${Buffer.from(run!.arguments!)}`, `${Buffer.from(run!.result!)}`, resultBytes],
    [json, json, payload.length],
  );
});
