import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore, type ShardCoreOptions } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { wholeRunView } from '../../../../../../src/roles/scheduler/queries/run-view.js';
import { stepEntryOf } from '../../../../../../src/roles/scheduler/steps/step-entries.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import type { StoredRecord } from '../../../../../../src/storage/batch/record.js';
import { appId, encode, everyPlanner, Harness, Outcome } from '../../harness.js';

const { RecordType, StepKind } = taskd;

/** A shard with one worker for the processor `p`. */
export class CallingShard extends Harness {
  readonly #session: number;
  readonly #sequences = new Map<number, number>();

  constructor(options: Partial<ShardCoreOptions> = {}, capacity = 8, rules?: number) {
    super(options);
    this.acquire('me', rules);
    this.#session = this.worker('w', { takesSteps: true, capacity });
  }

  start(fields: taskd.IRunSubmit = {}): DispatchEffect {
    this.client(encode.submit(fields));
    return this.dispatch();
  }

  owners(type: number, encoded: { finish(): Uint8Array }): number {
    const offset = this.append([{ type, value: encoded.finish() }], BatchClass.OWNER);
    this.settle();
    return offset;
  }

  step({ run, token }: DispatchEffect, step: taskd.IStep): number {
    const sequence = (this.#sequences.get(token) ?? 0) + 1;
    this.#sequences.set(token, sequence);
    return this.owners(
      RecordType.RUN_STEP,
      taskd.RunStep.encode({ run, token, sequence, step: { name: 's', ...step } }),
    );
  }

  call(lease: DispatchEffect, child: taskd.IRunSubmit = {}, childShard: number | null = null, name = 's'): number {
    return this.step(lease, {
      name,
      kind: StepKind.STEP_KIND_CALL,
      child: { appId, processor: 'p', ...child },
      childShard,
    });
  }

  end({ run, token }: DispatchEffect, fields: taskd.IRunReport = {}): void {
    this.report(this.#session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ...fields });
  }

  fail(lease: DispatchEffect): void {
    this.end(lease, { outcome: Outcome.OUTCOME_FAILED, nonRetryable: true, error: 'broken' });
  }

  suspend(lease: DispatchEffect): void {
    const knownEntries = this.core.views.journal(lease.run, 0, 0)!.length;
    this.end(lease, { outcome: Outcome.OUTCOME_SUSPENDED, knownEntries });
  }

  record(offset: number): StoredRecord {
    const { records, baseOffset } = this.log.findLast((batch) => batch.baseOffset <= offset)!;
    return records[offset - baseOffset]!;
  }

  /** The entries that have closed the run's calls. */
  outcomes(run: number, core: ShardCore = this.core): taskd.StepEntry.$Properties[] {
    const { entries } = core.views.journal(run, 0, 1_000)!;
    return entries.filter(({ closes }) => closes >= 0).map((entry) => stepEntryOf(3, entry, this.record(entry.at)));
  }

  view(run: number): Promise<taskd.RunView.$Properties> {
    return wholeRunView(3, 'a', this.core.views.run(run)!, async (offset) => this.record(offset));
  }

  /** Returns a core that has loaded a checkpoint of the present state, and a function that lets it catch up. */
  reloaded(): [ShardCore, () => void] {
    const core = new ShardCore(this.nowMs, { planner: everyPlanner });
    core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    const from = this.log.length;
    return [
      core,
      () => {
        for (const batch of this.log.slice(from)) core.replay(batch, this.nowMs);
      },
    ];
  }
}
