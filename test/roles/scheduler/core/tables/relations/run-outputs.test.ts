import { ErrorCode } from '../../../../../../src/base/errors.js';
import { OutputLedger } from '../../../../../../src/model/output-ledger.js';
import { outputKeptMax, outputLeasesMax } from '../../../../../../src/model/run-output.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { OutputPage } from '../../../../../../src/roles/scheduler/output/output-page.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { everyPlanner, Outcome } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

/** A shard with its partition of taskd.run-logs. It goes through a checkpoint before each plan. */
class EmittingShard extends TwinShard {
  hasCodec = false;
  readonly parts: Uint8Array[] = [];
  planned: taskd.RunOutput | undefined;

  /** Appends the part of a store. Returns a function that does the rest, and returns the answer. */
  begin({ run, token }: DispatchEffect, from: number, ...texts: string[]): () => taskd.IStoredOutput {
    const values = texts.map((text) => ({
      value: Buffer.from(text),
      step: text.split(':', 2)[1] ?? '',
    }));
    const lease = taskd.LeaseOutput.create({ run, token, from, values, hasCodec: this.hasCodec });
    const restored = new ShardCore(this.nowMs, { planner: everyPlanner });
    restored.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    const plan = restored.outputs.plan(lease);
    this.planned = plan.record;
    if (plan.part !== undefined) plan.record!.offset = this.parts.push(taskd.RunLogPart.encode(plan.part).finish()) - 1;
    return () => {
      const value = plan.record && taskd.RunOutput.encode(plan.record).finish();
      if (value !== undefined) this.append([{ type: taskd.RecordType.RUN_OUTPUT, value }], BatchClass.OWNER);
      return this.core.outputs.answer(lease, plan);
    };
  }

  /** A discard is `!` and its passage. */
  output(run: number): string[] {
    const leases = this.core.views.run(run)!.outputLeases ?? [];
    return leases.flatMap((_, i) => {
      const page = new OutputPage(leases, leases[i - 1]?.end ?? 0, 0);
      for (let at = page.offset; !page.isFull; at++) page.add(this.parts[at]!, at);
      return page.values.map(({ value, isDiscard, passage }) => (isDiscard ? `!${passage}` : `${Buffer.from(value!)}`));
    });
  }
}

t.test('a store that is repeated, or overtaken after a takeover, adds each value once', async (t) => {
  const shard = new EmittingShard();
  const lease = shard.start();
  const [first, second] = [shard.begin(lease, 0, 'a', 'b'), shard.begin(lease, 0, 'a', 'b', 'c')];
  t.match([first(), second()], [{ taken: 2 }, { taken: 2 }]);
  t.same(shard.output(lease.run), ['a', 'b']);
  t.match(shard.begin(lease, 0, 'a', 'b', 'c', 'd')(), { taken: 4 });
  t.match(shard.begin(lease, 5, 'f')(), { taken: 4, code: ErrorCode.INVALID });
  t.same(shard.output(lease.run), ['a', 'b', 'c', 'd']);
});

t.test('a lease that ends between the stages of a store adds nothing', async (t) => {
  const shard = new EmittingShard();
  const stale = shard.start();
  shard.begin(stale, 0, 'a', 'x:step')();
  const finish = shard.begin(stale, 2, 'stale');
  shard.end(stale, Outcome.OUTCOME_ABANDONED, { workerStops: true });
  const lease = shard.dispatch();
  t.match(finish(), { taken: 2 });
  t.match(shard.begin(stale, 2, 'stale')(), { code: ErrorCode.CONFLICT });
  shard.begin(lease, 0, 'b', 'y:step')();
  const late = shard.begin(lease, 2, 'late');
  shard.end(lease, Outcome.OUTCOME_SUCCEEDED);
  late();
  t.same(shard.output(lease.run), ['a', 'x:step', '!1', '!2', 'b', 'y:step', '!6']);
});

t.test('values from outside steps are skipped after a suspension, and later ones are discarded', async (t) => {
  const shard = new EmittingShard();
  let lease = shard.start();
  shard.begin(lease, 0, 'a')();
  shard.step(lease, 'one');
  shard.suspend(lease);
  lease = shard.dispatch();
  shard.begin(lease, 0, 'a', 'b')();
  shard.end(lease, Outcome.OUTCOME_ABANDONED, { workerStops: true });
  shard.begin(shard.dispatch(), 0, 'a', 'c')();
  t.same(shard.output(lease.run), ['a', 'b', '!2', 'c']);
});

t.test('a discard between the stages of a store makes the worker send those values again', async (t) => {
  const shard = new EmittingShard();
  const lease = shard.start();
  shard.begin(lease, 0, 'x:fails', 'a:other')();
  const finish = shard.begin(lease, 2, 'b:other', 'c:other');
  shard.step(lease, 'fails', { kind: taskd.StepKind.STEP_KIND_FAILURE });
  t.match(finish(), { taken: 2 });
  shard.begin(lease, 2, 'b:other', 'c:other')();
  t.same(shard.output(lease.run), ['x:fails', 'a:other', '!1', 'b:other', 'c:other']);
});

t.test('repeats are compared across stores, discards and checkpoints', async (t) => {
  for (const [hasCodec, kept, repeated, differs] of [
    [false, '1', '1', false],
    [false, '1', '2', true],
    [true, 'cipher', 'CIPHER', false],
    [true, 'cipher', 'longer cipher', true],
  ] as const) {
    const shard = new EmittingShard();
    shard.hasCodec = hasCodec;
    let lease = shard.start();
    shard.begin(lease, 0, '0', kept)();
    shard.step(lease, 'one');
    shard.begin(lease, 2, 'discarded')();
    shard.end(lease, Outcome.OUTCOME_ABANDONED, { workerStops: true });
    lease = shard.dispatch();
    shard.begin(lease, 0, '0')();
    shard.begin(lease, 1, repeated, 'new')();
    t.equal(shard.planned!.check === taskd.OutputCheck.OUTPUT_CHECK_FAILED, differs, repeated);
  }
});

t.test('older replay rules store no digest, and their output is never compared', async (t) => {
  const ledger = new OutputLedger({ discarded() {}, warn: (text) => t.fail(text) });
  for (const token of [1, 2, 3]) {
    ledger.leased();
    const lease = new taskd.LeaseOutput({ token, values: [{ value: Buffer.from(`${token}`) }] });
    const { record } = ledger.plan(lease);
    const { check: _check, leaseDigest: _digest, ...ofOlderRules } = record;
    ledger.stored(token === 1 ? new taskd.RunOutput(ofOlderRules) : record);
    ledger.suspended();
    t.notMatch(JSON.stringify(new taskd.SavedOutput(ledger.saved())), /digest|check/i);
  }
});

t.test('a value that came beside a step need not be repeated, but the later ones must', async (t) => {
  let warnings = 0;
  const ledger = new OutputLedger({ discarded() {}, warn: () => warnings++ });
  const execute = (token: number, text: string, origin: object): number => {
    ledger.leased();
    const lease = new taskd.LeaseOutput({ token, values: [{ value: Buffer.from(text), ...origin }] });
    ledger.stored(ledger.plan(lease).record);
    ledger.stepStored({ name: 'keeps' });
    return warnings;
  };
  execute(1, '0', { isBesideStep: true });
  ledger.suspended();
  t.same(
    ['1', '1', '2'].map((text, i) => execute(i + 2, text, { isNew: true })),
    [0, 0, 1],
  );
});

t.test('only a restart under the rules for conversations renews the limit of leases', async (t) => {
  const ledger = new OutputLedger({ discarded() {}, warn: (text) => t.fail(text) });
  let token = 0;
  const emit = (): number | undefined => {
    const values = [{ value: Buffer.from('x'), step: 's' }];
    const { record, refusal } = ledger.plan(taskd.LeaseOutput.create({ token: ++token, values }));
    ledger.stored(record);
    ledger.stepStored({ kind: taskd.StepKind.STEP_KIND_RESULT, name: 's' });
    return refusal?.code;
  };
  const fill = (): number => Array.from({ length: outputLeasesMax + 1 }, emit).indexOf(ErrorCode.QUOTA);
  t.equal(fill(), outputLeasesMax);
  ledger.restarted();
  t.equal(emit(), ErrorCode.QUOTA);
  ledger.renewLimits(5);
  t.equal(ledger.leases.length, outputKeptMax + 1);
  t.equal(fill(), outputLeasesMax);
});
