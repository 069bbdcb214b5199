import assert from 'node:assert/strict';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { planJob } from '../../../src/roles/scheduler/core/owner/jobs/job-planner.js';
import { ShardCore } from '../../../src/roles/scheduler/core/shard-core.js';
import { worldEpochMs } from '../../../src/runtime/sim/sim-clock.js';
import type { CommittedBatch } from '../../../src/storage/state-machine/task-log.js';

const { RecordType, RunState } = taskd;
const waiting = new Set([RunState.SCHEDULED, RunState.READY, RunState.RETRY_WAIT]);
const newCore = (): ShardCore => new ShardCore(worldEpochMs, { planner: planJob });

/** Keeps the shard's log, which the cleaner trims. Checker: *each checkpoint equals a replay of the whole log at once.* */
export class WholeLog {
  checkpoints = 0;
  readonly #batches: CommittedBatch[] = [];
  readonly #pieces = new Map<number, Uint8Array>();
  readonly #latest = newCore();
  /** Stays at the last checkpoint. */
  #reference = newCore();

  get epoch(): number {
    return this.#latest.epoch;
  }

  get owner(): string | undefined {
    return this.#latest.owner?.owner;
  }

  get nextOffset(): number {
    return this.#latest.nextOffset;
  }

  add(batch: CommittedBatch): void {
    this.#batches.push(batch);
    this.#latest.replay(batch, 0);
    for (const { type, offset, value } of batch.records) {
      if (type === RecordType.CHECKPOINT_PIECE) this.#pieces.set(offset, value!);
      if (type === RecordType.CHECKPOINT) this.#check(taskd.Checkpoint.decode(value!));
    }
  }

  #check({ asOf, pieces }: taskd.Checkpoint): void {
    // A former owner's checkpoint can arrive late.
    if (this.#reference.nextOffset > asOf) this.#reference = newCore();
    for (const batch of this.#batches)
      if (batch.baseOffset >= this.#reference.nextOffset && batch.baseOffset < asOf) this.#reference.replay(batch, 0);
    const loaded = newCore();
    const bytes = pieces.map((offset) => this.#pieces.get(offset)!);
    loaded.checkpoints.load(bytes, 0);
    const found = linesOf(loaded);
    for (const [i, line] of linesOf(this.#reference).entries())
      assert.ok(found[i] === line, `the checkpoint at ${asOf} has\n${found[i]}\nand a replay has\n${line}`);
    this.checkpoints++;
  }
}

/** Leaves out whether a run is due, which only the owner knows. */
function linesOf({ views, checkpoints, erasures, epoch }: ShardCore): string[] {
  const lines: unknown[] = [epoch, [...checkpoints.needed([])]];
  for (const entry of erasures.saved()) lines.push(taskd.SavedErasures.encode(entry).finish().join());
  for (const appId of [...views.appIds()].sort()) {
    const { runs } = views.runs({ appId, states: [], job: '', before: undefined, max: 1e6 });
    const { submittedTotal, succeededTotal, cancelledTotal } = views.stats(appId);
    lines.push([appId, runs.length, submittedTotal, succeededTotal, cancelledTotal]);
    for (const { run, state, attempt, lost, token, dueMs, endedMs, isErased, causeAt, argumentsAt } of runs) {
      const fields = { run, attempt, lost, token, dueMs, endedMs, isErased, causeAt, argumentsAt };
      lines.push([fields, waiting.has(state) || state, views.timeline(run)]);
    }
  }
  return lines.map((line) => JSON.stringify(line));
}
