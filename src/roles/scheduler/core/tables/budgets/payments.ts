/**
 * The payments of a shard, as replay knows them: what the tries of steps and the calls of batches hold of budgets. See
 * payments.proto. payment-desk.ts is the owner's part.
 */

import type { Sliced } from '../../../../../base/sliced.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Section } from '../../formats/section.js';
import type { Charge } from '../apps/budget.js';
import { Holding } from '../apps/holding.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Journals } from '../journals/journals.js';
import type { LogClock } from '../log/log-clock.js';
import type { RunTable } from '../runs/run-table.js';
import type { Accounts } from './accounts.js';

/** What `Payments` uses of `ShardState`. */
interface PaymentState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly journals: Journals;
  readonly logClock: LogClock;
  readonly accounts: Accounts;
  readonly nextOffset: number;
  readonly appendMs: number;
  readonly observer: object | undefined;
  readonly budgets: {
    savedHoldings(): Iterable<readonly [row: number, holding: Holding]>;
    restoreHolding(row: number, holding: Holding): void;
    paidByAttempt(row: number): Pick<Holding, 'charges' | 'paidMs'>;
    loaded(): Sliced;
  };
}

export type Payer = Pick<taskd.Payer, 'run' | 'token'> & { readonly shard?: number | null | undefined };

export interface Payment {
  readonly key: string;
  readonly appId: number;
  readonly name: string;
  /** The first identifies the payment, even if its lease has ended. */
  readonly payers: readonly Payer[];
  /** The number of its leases in this shard that are valid. */
  leases: number;
  readonly holding: Holding;
  /** The offset of the record that has made it. For one from a checkpoint, a later offset. */
  readonly offset: number;
  /** What counts for the rates that were corrected, by the budget's name. */
  used: Map<string, number> | undefined;
  /** True once this owner has received its WITHDRAW. The end of its lease may reach the log before that record does. */
  isWithdrawn?: boolean;
}

export const paymentKey = ({ shard, token }: Payer, name: string): string => `${shard ?? ''} ${token} ${name}`;

export function paidCosts(charges: readonly Charge[]): taskd.PaidCost.$Properties[] {
  return charges.map(({ budget, cost }) => ({ budget: budget.name, account: budget.hash, cost }));
}

const noCharges: readonly Charge[] = [];

export class Payments implements Section<taskd.SavedPayment.$Properties> {
  /** The payments whose leases are in another shard. Replay doesn't see these end, so the owner must watch them. */
  readonly foreign: Set<Payment> = new Set<Payment>();
  readonly #state: PaymentState;
  readonly #byKey = new Map<string, Payment>();
  /** By the tokens of their valid leases in this shard. */
  readonly #byToken = new Map<number, Set<Payment>>();
  /** `Payment.used` for what attempts have paid for their runs' own `uses`, by row. */
  readonly #usedByAttempts = new Map<number, Map<string, number>>();
  /**
   * The payments whose leases ended in the append at `#justEndedMs`. Their withdrawals may follow in the same append,
   * because reports come before decisions. The owner doesn't need this: it has `Payment.isWithdrawn`.
   */
  readonly #justEnded = new Map<string, Holding>();
  #justEndedMs = 0;

  constructor(state: PaymentState) {
    this.#state = state;
  }

  get #isOwner(): boolean {
    return this.#state.observer !== undefined;
  }

  get size(): number {
    return this.#byKey.size;
  }

  find(key: string): Payment | undefined {
    return this.#byKey.get(key);
  }

  /** The payments of a lease in this shard. */
  of(token: number): Payment[] {
    return [...(this.#byToken.get(token) ?? [])];
  }

  /** What the payments of a lease in this shard hold. */
  chargesOf(token: number): readonly Charge[] {
    const payments = this.#byToken.get(token);
    return payments === undefined ? noCharges : [...payments].flatMap(({ holding }) => holding.charges);
  }

  holdsBudget(appId: number, name: string): boolean {
    for (const payment of this.#byKey.values()) {
      if (payment.appId === appId && payment.holding.charges.some(({ budget }) => budget.name === name)) return true;
    }
    return false;
  }

  /** The row of a run in this shard, if its lease is valid. Otherwise 0. */
  rowOf({ shard, run, token }: Payer): number {
    const { runs } = this.#state;
    const row = shard == null ? runs.find(run) : 0;
    return row !== 0 && runs.isLeased(row) && runs.lease.get(row) === token ? row : 0;
  }

  all(): Iterable<Payment> {
    return this.#byKey.values();
  }

  // Replay.

  made({ appId, name, payers, costs }: taskd.PaymentMade, appendMs: number): boolean {
    const given = payers as Payer[];
    if (name === '' || !given.some((payer) => payer.shard != null || this.rowOf(payer) !== 0)) return false;
    const charges = this.#chargesIn(appId, costs).map((charge) =>
      charge.budget.rate === undefined ? charge : { ...charge, rateCost: charge.cost },
    );
    this.#add(appId, name, given, this.#hold(charges, appendMs));
    return true;
  }

  /** The run's new lease pays for a step. */
  prepaid(row: number, name: string, charges: readonly Charge[], appendMs: number): void {
    const { runs, queues } = this.#state;
    const payer = { run: runs.id.get(row), token: runs.lease.get(row) };
    this.#add(queues.of(row).app.id, name, [payer], this.#hold(charges, appendMs));
  }

  changed({ payer, name, used, ends, isWithdrawn }: taskd.PaymentChanged, appendMs: number): boolean {
    if (payer == null) return false;
    if (name === '') return this.#attemptCorrected(this.rowOf(payer as Payer), used, appendMs);
    const key = paymentKey(payer as Payer, name);
    const payment = this.#byKey.get(key);
    if (isWithdrawn) this.#justEnded.get(key)?.giveBack(this.#state.logClock.nowMs);
    this.#justEnded.delete(key);
    if (payment === undefined) return false;
    if (ends) this.#end(payment, isWithdrawn);
    else {
      payment.holding.noted(this.#state.logClock.nowMs);
      if (used.length > 0) this.#correct(payment.holding, (payment.used ??= new Map()), used, appendMs);
    }
    return true;
  }

  /** Call this before the run loses the lease's token. */
  leaseEnded(row: number, isUnstarted: boolean): void {
    // Whether a run with a journal resumes its attempt is known only at its next lease.
    if (this.#usedByAttempts.size > 0 && this.#state.journals.of(row) === undefined) this.#usedByAttempts.delete(row);
    if (this.#byToken.size === 0) return;
    const token = this.#state.runs.lease.get(row);
    const payments = this.#byToken.get(token) ?? [];
    this.#byToken.delete(token);
    if (this.#justEndedMs !== this.#state.appendMs) this.#justEnded.clear();
    this.#justEndedMs = this.#state.appendMs;
    for (const payment of payments) {
      if (--payment.leases > 0) continue;
      // The other runs of a batch may have started, which only the owner that has granted the payment would know.
      const isRefunded = isUnstarted && (payment.payers.length === 1 || payment.holding.phase === 'unstarted');
      this.#end(payment, isRefunded);
      if (!this.#isOwner && !isRefunded && !payment.isWithdrawn && payment.used === undefined)
        this.#justEnded.set(payment.key, payment.holding);
    }
  }

  appDeleted(appId: number): void {
    for (const payment of this.#byKey.values()) if (payment.appId === appId) this.#end(payment, false);
  }

  /** Call this when the run's next lease, if there is one, will pay its rates again. */
  forgetCorrections(row: number): void {
    if (this.#usedByAttempts.size > 0) this.#usedByAttempts.delete(row);
  }

  #attemptCorrected(row: number, used: readonly taskd.Use.$Properties[], appendMs: number): boolean {
    if (row === 0) return false;
    const paid = this.#state.budgets.paidByAttempt(row);
    if (used.length === 0) return true;
    const before = this.#usedByAttempts.get(row) ?? new Map<string, number>();
    this.#usedByAttempts.set(row, before);
    this.#correct(paid, before, used, appendMs);
    return true;
  }

  /** A higher cost counts from now on. A lower one counts as if it had been paid in the first place. */
  #correct(
    { charges, paidMs }: Pick<Holding, 'charges' | 'paidMs'>,
    before: Map<string, number>,
    used: readonly taskd.Use.$Properties[],
    appendMs: number,
  ): void {
    for (const { name, cost } of used as readonly taskd.Use[]) {
      const charge = charges.find(({ budget }) => budget.name === name);
      if (charge === undefined) continue;
      const more = cost - (before.get(name) ?? charge.rateCost);
      before.set(name, cost);
      if (more > 0) charge.budget.spend(more, appendMs);
      else charge.budget.giveBack(-more, paidMs, this.#state.logClock.nowMs);
    }
  }

  #hold(charges: readonly Charge[], appendMs: number): Holding {
    return new Holding(charges, appendMs, this.#isOwner ? 'unstarted' : 'unknown');
  }

  #chargesIn(appId: number, costs: readonly taskd.PaidCost.$Properties[]): Charge[] {
    const { queues, accounts } = this.#state;
    return (costs as readonly taskd.PaidCost[]).flatMap(({ budget: name, account, cost, rateCost }) => {
      const whole = queues.apps.get(appId)?.budgets.get(name);
      if (whole === undefined || (whole.per === '') !== (account === '')) return [];
      return [{ budget: account === '' ? whole : accounts.open(whole, account), cost, rateCost }];
    });
  }

  #add(appId: number, name: string, payers: readonly Payer[], holding: Holding): Payment {
    const key = paymentKey(payers[0]!, name);
    const former = this.#byKey.get(key);
    if (former !== undefined) this.#end(former, false);
    const payment: Payment = {
      key,
      appId,
      name,
      payers,
      leases: 0,
      holding,
      offset: this.#state.nextOffset,
      used: undefined,
    };
    this.#byKey.set(key, payment);
    if (payers[0]!.shard != null) this.foreign.add(payment);
    for (const payer of payers) {
      if (this.rowOf(payer) === 0) continue;
      const payments = this.#byToken.get(payer.token) ?? new Set<Payment>();
      if (!payments.has(payment)) payment.leases++;
      this.#byToken.set(payer.token, payments.add(payment));
    }
    return payment;
  }

  #end(payment: Payment, isRefunded: boolean): void {
    this.#byKey.delete(payment.key);
    this.foreign.delete(payment);
    for (const { token } of payment.payers) {
      const payments = this.#byToken.get(token);
      if (payments?.delete(payment) && payments.size === 0) this.#byToken.delete(token);
    }
    payment.holding.release(
      this.#state.logClock.nowMs,
      (isRefunded || payment.isWithdrawn === true) && payment.used === undefined,
    );
  }

  // Checkpoints.

  *saved(): Generator<taskd.SavedPayment.$Properties> {
    for (const { appId, name, payers, holding, used } of this.#byKey.values()) {
      const costs = paidCosts(holding.charges);
      for (const [i, { budget, rateCost }] of holding.charges.entries())
        costs[i]!.rateCost = used?.get(budget.name) ?? rateCost;
      const saved = payers.map(({ shard = null, run, token }) => ({ shard, run, token }));
      yield { appId, name, payers: saved, costs, paidMs: holding.paidMs, mayStart: holding.mayStart || null };
    }
    for (const [row, { charges, mayStart }] of this.#state.budgets.savedHoldings()) {
      const held = paidCosts(charges).map((cost, i) => ({ ...cost, rateCost: charges[i]!.rateCost }));
      yield { payers: [{ run: this.#state.runs.id.get(row) }], held, mayStart };
    }
    for (const [row, used] of this.#usedByAttempts) {
      const costs = Array.from(used, ([budget, rateCost]) => ({ budget, rateCost }));
      yield { payers: [{ run: this.#state.runs.id.get(row) }], costs };
    }
  }

  restore({ appId, name, payers, costs, paidMs, mayStart, held }: taskd.SavedPayment): void {
    const { runs, queues, budgets, appendMs } = this.#state;
    if (name !== '') {
      this.#add(
        appId,
        name,
        payers as Payer[],
        Holding.restored(this.#chargesIn(appId, costs), paidMs, mayStart, appendMs),
      );
      return;
    }
    const row = runs.find(payers[0]!.run!);
    const charges = this.#chargesIn(queues.of(row).app.id, held);
    if (held.length > 0)
      budgets.restoreHolding(row, Holding.restored(charges, runs.started.get(row), mayStart, appendMs));
    else this.#usedByAttempts.set(row, new Map(costs.map(({ budget, rateCost }) => [budget!, rateCost!])));
  }

  loaded(): Sliced {
    return this.#state.budgets.loaded();
  }

  sizeOf({ payers }: taskd.SavedPayment.$Properties): number {
    return 1 + (payers!.length >> 3);
  }
}
