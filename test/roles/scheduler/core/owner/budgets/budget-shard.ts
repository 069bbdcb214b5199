import { inEnglish } from '../../../../../../src/base/reason-sentences.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import type { ShardCoreOptions } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import type { NewRecord } from '../../../../../../src/storage/batch/record.js';
import { appId, encode, Harness, Outcome, type WorkerFields } from '../../harness.js';

export type Costs = Record<string, number>;
export const usesOf = (costs: Costs): taskd.IUse[] => Object.entries(costs).map(([name, cost]) => ({ name, cost }));
export const perSecond = (count: number): taskd.IBudgetLimits => ({ rate: { count, perMs: 1_000 } });
export const budgetPut = (fields: taskd.IBudgetPut): NewRecord => ({
  type: taskd.RecordType.BUDGET_PUT,
  value: taskd.BudgetPut.encode({ appId, ...fields }).finish(),
});

/** An owner with these budgets, and with a worker for the processors `p` and `q`. */
export class Shard extends Harness {
  session: number;
  readonly #leases = new Map<number, DispatchEffect>();

  constructor(
    budgets: Record<string, taskd.IBudgetLimits>,
    worker: WorkerFields = {},
    options: Partial<ShardCoreOptions> = {},
  ) {
    super(options);
    this.acquire();
    for (const [name, limits] of Object.entries(budgets)) this.put(name, limits);
    this.session = this.worker('w', { processors: ['p', 'q'], capacity: 100, takesSteps: true, ...worker });
  }

  put(name: string, limits: taskd.IBudgetLimits): number {
    return this.client(budgetPut({ name, limits }));
  }

  submit(costs: Costs, { policy, ...fields }: taskd.IRunSubmit = {}): number {
    return this.client(encode.submit({ ...fields, policy: { ...policy, uses: usesOf(costs) } }));
  }

  /** Submits a run with the label `tenant`. */
  submitFor(tenant: string, costs: Costs, { policy, ...fields }: taskd.IRunSubmit = {}): number {
    const labels = [{ name: 'tenant', value: tenant }, ...(policy?.labels ?? [])];
    return this.submit(costs, { ...fields, policy: { ...policy, labels } });
  }

  /** The runs that were dispatched since the last call. */
  started(): number[] {
    return this.take('dispatch').map((each) => this.#leases.set(each.run, each).get(each.run)!.run);
  }

  leaseOf(run: number): DispatchEffect {
    return this.#leases.get(run)!;
  }

  end(run: number, fields: taskd.IRunReport = {}): void {
    const { sessionId, token } = this.leaseOf(run);
    this.report(sessionId, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED, ...fields });
  }

  wait(ms: number): void {
    this.pass(ms, [this.session]);
  }

  waitsFor(run: number): string {
    return inEnglish(this.core.views.run(run)!.waitReason);
  }

  budget(budget: string, budgetValue?: string): taskd.IBudgetView {
    return this.core.views.budgetsOf(appId, this.nowMs, { budget, budgetValue })[0]!;
  }

  /** Replaces this process by one that has loaded its checkpoint. */
  restored(): Shard {
    const next = new Harness();
    Object.assign(next, { nowMs: this.nowMs, nextOffset: this.nextOffset });
    next.core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    Object.assign(this, { core: next.core });
    this.acquire('next');
    return this;
  }
}
