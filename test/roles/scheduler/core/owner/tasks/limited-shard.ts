import { Bit } from '../../../../../../src/model/setting-origins.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore, type ShardCoreOptions } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import { appId, encode, everyPlanner, Harness, Outcome } from '../../harness.js';

const { RecordType, StepKind } = taskd;

/** A submit with a task that has these limits. */
export const withTask = (policy: taskd.IRunPolicy): taskd.IRunSubmit => ({
  policy: { key: 'p', ...policy },
  retry: { inherited: Object.keys(policy).reduce((bits, name) => bits | Bit[name as keyof typeof Bit], Bit.key) },
});

/** A shard whose declarations the test writes itself. Its worker declares nothing, so they stay current for 30 s. */
export class LimitedShard extends Harness {
  session = 0;
  /** The leases that have not been reported, oldest first. */
  readonly #leases: DispatchEffect[] = [];
  readonly #steps = new Map<number, number>();

  constructor(options: Partial<ShardCoreOptions> = {}, rules?: number) {
    super(options);
    this.acquire('me', rules);
  }

  /** The worker claims the leases in `running`. */
  connect(capacity = 50, running: readonly DispatchEffect[] = []): void {
    this.take('dispatch');
    this.#leases.splice(0, this.#leases.length, ...running);
    const tokens = running.map(({ token }) => token);
    this.session = this.worker('w', { processors: ['p', 'q'], takesSteps: true, takesMarks: true, capacity }, tokens);
  }

  /** Stores the record, and decides nothing. */
  write(policy: taskd.IRunPolicy, name = 'p', computed: string[] = []): void {
    const key = computed.length > 0 || Object.keys(policy).length === 0 ? '' : name;
    const declaration = { name, policy: { key, ...policy }, computed };
    const message = { epoch: this.core.epoch, appId, name, declaration, hash: `${this.nextOffset}` };
    const value = taskd.TaskDeclared.encode(message).finish();
    this.append([{ type: RecordType.TASK_DECLARED, value }], BatchClass.OWNER);
  }

  declare(policy: taskd.IRunPolicy, name = 'p', computed: string[] = []): void {
    this.write(policy, name, computed);
    this.settle();
  }

  submit(count: number, fields: taskd.IRunSubmit = {}): number[] {
    const first = this.append(new Array(count).fill(encode.submit(fields)), BatchClass.CLIENT);
    this.settle();
    return Array.from({ length: count }, (_, i) => first + i);
  }

  get leases(): DispatchEffect[] {
    this.#leases.push(...this.take('dispatch'));
    return [...this.#leases];
  }

  get running(): number[] {
    return this.leases.map(({ run }) => run);
  }

  end(run: number, outcome: taskd.Outcome = Outcome.OUTCOME_SUCCEEDED, fields: taskd.IRunReport = {}): void {
    const [{ token }] = this.#leases.splice(this.running.indexOf(run), 1) as [DispatchEffect];
    this.report(this.session, { run, token, outcome, ...fields });
  }

  /** Ends one run after the other. Returns them, and the most that had a lease at once. */
  finish(): { order: number[]; most: number } {
    const order: number[] = [];
    let most = 0;
    for (let running = this.running; running.length > 0; running = this.running) {
      most = Math.max(most, running.length);
      order.push(running[0]!);
      this.end(running[0]!);
    }
    return { order, most };
  }

  /** Returns the step's id, which is also that of a child. */
  step(run: number, step: taskd.IStep): number {
    const { token } = this.leases.find((each) => each.run === run)!;
    const sequence = (this.#steps.get(token) ?? 0) + 1;
    this.#steps.set(token, sequence);
    const value = taskd.RunStep.encode({
      run,
      token,
      sequence,
      step: { name: `${this.nextOffset}`, ...step },
    }).finish();
    const id = this.append([{ type: RecordType.RUN_STEP, value }], BatchClass.OWNER);
    this.settle();
    return id;
  }

  call(run: number, child: taskd.IRunSubmit = {}): number {
    return this.step(run, { kind: StepKind.STEP_KIND_CALL, child: { appId, processor: 'p', ...child } });
  }

  suspend(run: number): void {
    const knownEntries = this.core.views.journal(run, 0, 1_000)!.entries.length;
    this.end(run, Outcome.OUTCOME_SUSPENDED, { knownEntries });
  }

  /** Returns a new owner, which has followed the log or loaded a checkpoint. The worker keeps its leases. */
  successor(from: 'log' | 'checkpoint'): LimitedShard {
    const core = from === 'log' ? this.replica() : new ShardCore(this.nowMs, { planner: everyPlanner });
    if (from === 'checkpoint') core.checkpoints.load(this.core.checkpoints.save(), this.nowMs);
    const next = Object.assign(new LimitedShard(), { core, nowMs: this.nowMs, nextOffset: this.nextOffset });
    next.log.splice(0, 1, ...this.log);
    for (const [token, sequence] of this.#steps) next.#steps.set(token, sequence);
    next.acquire('next');
    next.connect(50, this.leases);
    return next;
  }
}
