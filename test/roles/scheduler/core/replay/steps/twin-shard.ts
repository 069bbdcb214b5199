import assert from 'node:assert/strict';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore, type ShardCoreOptions } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../../../src/storage/batch/record.js';
import { canonical } from '../../canonical.js';
import { appId, encode, everyPlanner, Harness, Outcome } from '../../harness.js';

const { RecordType, StepKind } = taskd;

/**
 * A shard with one worker that takes steps. Its *twin* is another core, which goes through a checkpoint before each batch.
 * Both must always have the same runs and journals.
 */
export class TwinShard extends Harness {
  session: number;
  readonly #options: Partial<ShardCoreOptions>;
  #twin: ShardCore | undefined;
  /** The number of steps of each lease, by its token. */
  readonly #sequences = new Map<number, number>();

  constructor(options: Partial<ShardCoreOptions> = {}, rules?: number) {
    super(options);
    this.#options = { planner: everyPlanner, ...options };
    this.acquire('me', rules);
    this.session = this.connect();
  }

  connect(): number {
    return this.worker('w', { takesSteps: true, takesMarks: true, capacity: 8 });
  }

  override append(records: readonly NewRecord[], batchClass: BatchClass): number {
    const offset = super.append(records, batchClass);
    if (records.length === 0) return offset;
    const twin = new ShardCore(this.nowMs, this.#options as ShardCoreOptions);
    if (this.#twin !== undefined) twin.checkpoints.load(Buffer.concat(this.#twin.checkpoints.save()), this.nowMs);
    twin.replay(this.log.at(-1)!, this.nowMs);
    this.#twin = twin;
    assert.deepEqual(summary(twin), summary(this.core));
    return offset;
  }

  start(fields: taskd.IRunSubmit = {}): DispatchEffect {
    this.client(encode.submit(fields));
    return this.dispatch();
  }

  /** Stores a step, by default a result. Returns its id. */
  step({ run, token }: DispatchEffect, name: string, fields: taskd.IStep = {}): number {
    const sequence = (this.#sequences.get(token) ?? 0) + 1;
    this.#sequences.set(token, sequence);
    const step = { kind: StepKind.STEP_KIND_RESULT, name, ...fields };
    const value = taskd.RunStep.encode({ run, token, sequence, step }).finish();
    const id = this.append([{ type: RecordType.RUN_STEP, value }], BatchClass.OWNER);
    this.settle();
    return id;
  }

  wait(lease: DispatchEffect, name: string, delayMs: number | null = null): number {
    return this.step(lease, name, { kind: StepKind.STEP_KIND_WAIT, delayMs });
  }

  /** Returns the child's id. */
  call(lease: DispatchEffect, name: string, fields: taskd.IStep = {}): number {
    return this.step(lease, name, { kind: StepKind.STEP_KIND_CALL, child: { appId, processor: 'p' }, ...fields });
  }

  end({ run, token }: DispatchEffect, outcome: taskd.Outcome, fields: taskd.IRunReport = {}): void {
    this.report(this.session, { run, token, outcome, ...fields });
  }

  suspend(lease: DispatchEffect): void {
    this.end(lease, Outcome.OUTCOME_SUSPENDED, { knownEntries: this.entries(lease.run).length });
  }

  die(lease: DispatchEffect, ...redoSteps: number[]): void {
    this.end(lease, Outcome.OUTCOME_FAILED, { nonRetryable: true, redoSteps });
  }

  cancel(run: number, isSecond = false, force: boolean | null = null): number {
    return this.client({
      type: RecordType.RUN_CANCEL,
      value: taskd.RunCancel.encode({ run, isSecond, force }).finish(),
    });
  }

  replay(run: number, fromStep: number | null = null): number {
    return this.client({ type: RecordType.RUN_REPLAY, value: taskd.RunReplay.encode({ run, fromStep }).finish() });
  }

  signal(run: number, name: string): number {
    return this.client({ type: RecordType.RUN_SIGNAL, value: taskd.RunSignal.encode({ run, name }).finish() });
  }

  /** The offsets of the run's entries. */
  entries(run: number): number[] {
    return this.core.views.journal(run, 0, 1_000)!.entries.map(({ at }) => at);
  }

  inbox(run: number): number[] {
    return this.core.views.journal(run, 0, 0)!.inbox.map(({ at }) => at);
  }
}

function summary(core: ShardCore): unknown {
  const journals = Array.from({ length: core.nextOffset }, (_, id) => core.views.journal(id, 0, 1_000));
  const { parts } = taskd.SavedStates.decode(Buffer.concat(core.checkpoints.save()));
  const fields = ['journals', 'windDowns', 'stopFacts', 'finishDeadlines', 'idempotencyKeys'] as const;
  const saved = fields.map((field) => parts.flatMap<unknown>((part) => part[field]));
  return [canonical(core), journals, JSON.stringify(saved)];
}
