import { replayRulesNewest } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import { appId, Harness, Outcome, type WorkerFields } from '../../harness.js';

const { StepKind } = taskd;

type Step = taskd.Step.$Properties;

export interface Lease {
  readonly sessionId: number;
  readonly run: number;
  readonly token: number;
}

export const result = (name: string, more: Step = {}): Step => ({ kind: StepKind.STEP_KIND_RESULT, name, ...more });
export const sleep = (name: string, delayMs: number): Step => ({ kind: StepKind.STEP_KIND_SLEEP, name, delayMs });
export const waitFor = (name: string, more: Step = {}): Step => ({ kind: StepKind.STEP_KIND_WAIT, name, ...more });

/** An owned shard whose workers take steps. */
export class StepShard extends Harness {
  readonly #sequences = new Map<number, number>();
  readonly #lengths = new Map<number, number>();

  static owned(rules: number = replayRulesNewest): StepShard {
    const shard = new StepShard();
    shard.acquire('me', rules);
    return shard;
  }

  override worker(workerId = 'w', fields: WorkerFields = {}, running: readonly number[] = []): number {
    return super.worker(workerId, { takesSteps: true, ...fields }, running);
  }

  /** Does what StoreSteps does. By default, the steps follow the lease's last. */
  store(
    { run, token }: Lease,
    steps: Step[],
    sequence: number = this.#sequences.get(token) ?? 1,
  ): taskd.StoredSteps.$Properties {
    const lease = taskd.LeaseSteps.decode(taskd.LeaseSteps.encode({ run, token, sequence, steps }).finish());
    const { records, refusal } = this.core.checkSteps(appId, lease);
    this.append(records, BatchClass.OWNER);
    const stored = this.core.storedSteps(appId, lease, refusal);
    this.#sequences.set(token, sequence + stored.indexes!.length);
    this.#lengths.set(token, stored.length ?? 0);
    return stored;
  }

  /** Stores the steps, and suspends the run. By default, the worker has seen the whole journal. */
  suspend(lease: Lease, steps: Step[], knownEntries?: number): void {
    this.store(lease, steps);
    const { sessionId, run, token } = lease;
    knownEntries ??= this.#lengths.get(token)!;
    this.report(sessionId, { run, token, outcome: Outcome.OUTCOME_SUSPENDED, knownEntries });
  }

  finish({ sessionId, run, token }: Lease, outcome: taskd.Outcome = Outcome.OUTCOME_SUCCEEDED): void {
    this.report(sessionId, { run, token, outcome });
  }

  /** Returns another owner, which has loaded a checkpoint of this shard. */
  successor(): StepShard {
    const next = new StepShard();
    next.nowMs = this.nowMs;
    next.aheadMs = this.aheadMs;
    next.nextOffset = this.nextOffset;
    next.core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    next.acquire('next');
    return next;
  }
}
