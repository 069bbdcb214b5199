import { ErrorCode } from '../../../../../src/base/errors.js';
import { replayRulesOutcomes } from '../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import t from '../../../../support/tap.js';
import { appId, encode } from '../harness.js';
import { TwinShard } from '../replay/steps/twin-shard.js';

const { RecordType } = taskd;
const refused = { accepted: false, code: ErrorCode.CONFLICT };

class Keys extends TwinShard {
  keyed(text: string, fields: taskd.IRunSubmit = {}): number {
    const submit = { idempotencyKey: 'k', idempotencyMs: 60_000, arguments: Buffer.from(text) };
    return this.client(encode.submit({ ...submit, ...fields }));
  }

  cancelAndFree(run: number): void {
    this.client({ type: RecordType.RUN_CANCEL, value: taskd.RunCancel.encode({ run, freeKey: true }).finish() });
  }

  free(run: number, app: number = appId): void {
    this.client({ type: RecordType.KEYS_FREE, value: taskd.KeysFree.encode({ appId: app, run }).finish() });
  }

  isNew(offset: number): boolean {
    return this.core.views.run(offset) !== undefined;
  }
}

t.test('a run that has yet to stop counts as cancelled, and its key can be freed', async (t) => {
  const h = new Keys();
  const first = h.keyed('1');
  h.dispatch();
  t.equal(h.core.views.verdict(h.keyed('2')), undefined);
  h.cancel(first);
  t.has(h.core.views.verdict(h.keyed('2')), refused);
  h.cancelAndFree(first);
  t.ok(h.isNew(h.keyed('2')));
});

t.test(
  'a corrected submit is refused for the key of a run that has failed, but a repeat is its duplicate',
  async (t) => {
    const h = new Keys();
    const first = h.keyed('1');
    h.die(h.dispatch());
    t.equal(h.core.views.original(h.keyed('1')), first);
    t.match(h.core.views.verdict(h.keyed('2')), { ...refused, message: /the failed run 0:\d+ still has/ });
  },
);

t.test('a forgotten run keeps its fingerprint in a checkpoint, and only its app frees its key', async (t) => {
  const h = new Keys({ endedRunsMax: 1 });
  const first = h.keyed('1', { delayMs: 9_000 });
  h.cancel(first);
  for (const idempotencyKey of 'ab') h.cancel(h.keyed('1', { idempotencyKey, delayMs: 9_000 }));
  t.notOk(h.isNew(first));
  t.equal(h.core.views.verdict(h.keyed('1', { delayMs: 9_000 })), undefined);
  h.free(first, appId + 1);
  t.has(h.core.views.verdict(h.keyed('1')), refused);
  h.free(first);
  t.ok(h.isNew(h.keyed('1')));
});

t.test('a cancel frees the keys that skipped submits have given to the run', async (t) => {
  const h = new Keys();
  const skipping = { delayMs: 9_000, policy: { key: 'sync', overlap: taskd.Overlap.OVERLAP_SKIP } };
  const first = h.keyed('1', skipping);
  t.notOk(h.isNew(h.keyed('2', { ...skipping, idempotencyKey: 'other' })));
  h.cancelAndFree(first);
  t.ok(h.isNew(h.keyed('2', { ...skipping, idempotencyKey: 'other' })));
});

t.test('under earlier rules, each submit with the key is a repeat', async (t) => {
  const h = new Keys({}, replayRulesOutcomes);
  const first = h.keyed('1', { delayMs: 9_000 });
  h.cancelAndFree(first);
  const second = h.keyed('2');
  t.strictSame([h.core.views.verdict(second), h.core.views.original(second)], [undefined, first]);
});
