/**
 * Handles the requests of workers for payments: see payments.proto. Only the owner has this state.
 *
 * A PAY becomes an *ask*. Asks for the same budgets and accounts wait in one lane, which takes turns with other lanes and with
 * ready queues (budget-turns.ts). A granted ask counts at once, and is answered when its PaymentMade has been read back.
 */

import { addCount } from '../../../../../base/counts.js';
import { ErrorCode } from '../../../../../base/errors.js';
import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { SetMap } from '../../../../../base/set-map.js';
import type { LabelList } from '../../../../../model/labels.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Charge } from '../../tables/apps/budget.js';
import { countPending } from '../../tables/apps/holding.js';
import type { App } from '../../tables/apps/ready-queue.js';
import { type Payer, type Payment, paidCosts, paymentKey } from '../../tables/budgets/payments.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { Timers } from '../timers/timers.js';
import type { BudgetTurns } from './budget-turns.js';
import { formProblem, payProblem, usedProblem } from './payment-rules.js';
import type { Candidate, Lane } from './turn-line.js';

const { PaymentAction, RecordType } = taskd;

/** Maximum number of a shard's asks and payments. */
const paymentsMax = 1_000_000;
/** How often the owner looks for asks and payments whose leases have ended unseen. */
const sweepMs = 500;
/** How soon it looks again for a lease that this process hasn't read from another shard's log yet. */
const unreadMs = 10;

/** What this process knows of a lease. 'unread': it has not read that far. */
export type LeaseFacts = { readonly labels: LabelList } | 'ended' | 'unread';
/** Looks up a lease of the app in another shard. */
export type ForeignLeases = (appId: number, shard: number, run: number, token: number) => LeaseFacts;

/** Who gets an answer. */
interface Caller {
  readonly session: Session;
  readonly number: number;
}

interface Request extends Caller {
  readonly message: taskd.PaymentRequest;
  readonly payers: readonly Payer[];
}

interface Ask {
  readonly id: number;
  readonly key: string;
  readonly app: App;
  /** The latest PAY. */
  request: Request;
  labels: LabelList;
  lane: AskLane | undefined;
  isWriting: boolean;
  /** True once the worker was told that it waits. */
  isTold: boolean;
  /** See `Payment.isWithdrawn`. */
  isWithdrawn?: boolean;
}

interface AskLane extends Lane {
  readonly name: string;
  readonly app: App;
  readonly asks: Set<Ask>;
  /** The number of lines in which it has a blocker. */
  blocks: number;
}

/** A record that isn't read back. */
type Written =
  | { readonly ask: Ask; readonly charges: readonly Charge[]; readonly decidedAt: number }
  | { readonly caller: Caller | undefined; readonly ends: string | undefined };

type State = Tables<'runs' | 'queues' | 'logClock' | 'payments' | 'budgets' | 'throttles' | 'ownership' | 'nextOffset'>;

export class PaymentDesk {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #turns: BudgetTurns;
  readonly #decisions: Decisions;
  readonly #timers: Timers;
  readonly #effects: EffectQueue;
  readonly #foreign: ForeignLeases;
  readonly #inbox = new Set<Request>();
  /** By `paymentKey`. */
  readonly #asks = new Map<string, Ask>();
  /** The asks that are neither in a lane nor being written. */
  readonly #unplaced = new Set<Ask>();
  readonly #untold = new Set<Ask>();
  readonly #lanes = new Map<string, AskLane>();
  /** The asks that wait in a lane, by the tokens of their leases in this shard. */
  readonly #byToken = new SetMap<number, Ask>();
  /** In the order of the log. */
  readonly #written = new Set<Written>();
  /** For each key, the number of records in `#written` that end its payment. */
  readonly #ending = new Map<string, number>();
  #lastId = 0;
  #sweptMs = Number.NEGATIVE_INFINITY;

  constructor(
    state: State,
    owner: {
      readonly sessions: SessionTable;
      readonly budgetTurns: BudgetTurns;
      readonly decisions: Decisions;
      readonly timers: Timers;
    },
    effects: EffectQueue,
    foreign: ForeignLeases,
  ) {
    this.#state = state;
    this.#sessions = owner.sessions;
    this.#turns = owner.budgetTurns;
    this.#decisions = owner.decisions;
    this.#timers = owner.timers;
    this.#effects = effects;
    this.#foreign = foreign;
  }

  /** Queues requests for the next `decide`. */
  receive(session: Session, { shard: own, requests }: taskd.PaymentRequests): void {
    for (const message of requests as taskd.PaymentRequest[]) {
      const payers = (message.leases as taskd.PayingLease[]).map(({ shard, run, token }) =>
        shard === own ? { run, token } : { shard, run, token },
      );
      this.#inbox.add({ session, number: message.number, message, payers });
      if (message.action !== PaymentAction.PAYMENT_ACTION_WITHDRAW || payers.length === 0) continue;
      // Reports don't wait for `decide`, so they overtake this request.
      const key = paymentKey(payers[0]!, message.name);
      const [payment, ask] = [this.#state.payments.find(key), this.#asks.get(key)];
      if (payment?.appId === session.info.appId) payment.isWithdrawn = true;
      if (ask?.app.id === session.info.appId) ask.isWithdrawn = true;
    }
  }

  /** Call this after `BudgetTurns.review`. */
  decide(): void {
    if (this.#inbox.size + this.#asks.size + this.#state.payments.foreign.size === 0) return;
    for (const request of this.#inbox) {
      if (this.#decisions.room === 0) break;
      this.#inbox.delete(request);
      this.#handle(request);
    }
    for (const ask of this.#unplaced) this.#admit(ask);
    if (this.#unplaced.size > 0) this.#timers.lookAgainIn(unreadMs);
    if (this.#state.logClock.monoMs - this.#sweptMs >= sweepMs) this.#sweep();
    for (const lane of this.#lanes.values()) this.#serve(lane);
    for (const ask of this.#untold) {
      ask.isTold = true;
      this.#countBatch(ask, 1);
      this.#answer(ask.request, { isWaiting: true });
    }
    this.#untold.clear();
  }

  /** Call this when one of this owner's PaymentMade or PaymentChanged records has been replayed. */
  settled(tookEffect: boolean): void {
    const [written] = this.#written;
    if (written === undefined) return;
    this.#written.delete(written);
    if (!('ask' in written)) {
      const { caller, ends } = written;
      if (ends !== undefined) addCount(this.#ending, ends, -1);
      if (caller !== undefined) this.#answer(caller, tookEffect || ends !== undefined ? {} : leaseEnded);
      return;
    }
    const { ask, charges, decidedAt } = written;
    countPending(charges, -1);
    ask.isWriting = false;
    if (tookEffect && ask.isWithdrawn) this.#state.payments.find(ask.key)!.isWithdrawn = true;
    if (this.#asks.get(ask.key) !== ask) return;
    if (tookEffect && this.#isOvertaken(ask.app, charges, decidedAt)) this.#unplaced.add(ask);
    else {
      this.#asks.delete(ask.key);
      this.#answer(ask.request, tookEffect ? {} : leaseEnded);
    }
  }

  /** This process won't learn when the paid calls start. Workers send their requests to the next owner. */
  giveBack(): void {
    for (const written of this.#written) if ('ask' in written) countPending(written.charges, -1);
    for (const { holding } of this.#state.payments.all()) holding.disown();
  }

  // Queries.

  /** The number of the app's waiting asks, by the `throttleName` of their budgets and accounts. */
  waitingCounts(app: App): Map<string, number> {
    const counts = new Map<string, number>();
    for (const { app: its, asks } of this.#lanes.values()) {
      const [first] = asks;
      if (its !== app || first === undefined) continue;
      for (const { budget } of this.#chargesOf(first)) {
        for (const name of new Set([budget.name, budget.throttleName]))
          counts.set(name, (counts.get(name) ?? 0) + asks.size);
      }
    }
    return counts;
  }

  /** For a leased run: the budget for which its batch or one of its steps waits. */
  waitReason(row: number): OwnReason | undefined {
    const [ask] = this.#byToken.get(this.#state.runs.lease.get(row));
    if (ask === undefined) return undefined;
    const { app, lane, labels, request } = ask;
    const charges = this.#chargesOf(ask);
    const first =
      this.#state.throttles.reasonFor(app, charges, labels) ??
      this.#turns.reasonFor(app, [lane!, lane!], charges, labels);
    if (first === undefined) return undefined;
    const { isBatch, name } = request.message;
    return isBatch ? { code: 'batchPayment', first } : { code: 'stepPayment', name, first };
  }

  /** The runs of this shard that have a waiting ask. */
  askingRows(): Set<number> {
    const rows = new Set<number>();
    for (const { lane, request } of this.#asks.values()) {
      if (lane !== undefined) for (const payer of request.payers) rows.add(this.#state.payments.rowOf(payer));
    }
    rows.delete(0);
    return rows;
  }

  /**
   * What a leased run must pay before it gives up anything: for its batch, or for a step inside its only paid step. With
   * any other ask, the run is about to be suspended, or may have a step that is working.
   */
  chargesBlocking(row: number): Charge[] | undefined {
    const token = this.#state.runs.lease.get(row);
    const [ask] = this.#byToken.get(token);
    if (ask === undefined) return undefined;
    const { isBatch, enclosing } = ask.request.message;
    const isBlocking = isBatch || (enclosing.length > 0 && this.#state.payments.of(token).length === 1);
    return isBlocking ? this.#chargesOf(ask) : undefined;
  }

  // Requests.

  #handle(request: Request): void {
    const { session, message, payers } = request;
    if (!session.isCurrent) return;
    const problem = formProblem(message);
    if (problem !== '') {
      this.#answer(request, { code: ErrorCode.INVALID, message: problem });
      return;
    }
    const key = paymentKey(payers[0]!, message.name);
    const payment = this.#state.payments.find(key);
    const ask = this.#asks.get(key);
    if ([payment?.appId, ask?.app.id].some((appId) => appId !== undefined && appId !== session.info.appId)) {
      this.#answer(request, leaseEnded);
      return;
    }
    const current = this.#ending.has(key) ? undefined : payment;
    if (message.action === PaymentAction.PAYMENT_ACTION_PAY) this.#pay(request, key, current, ask);
    else if (message.action === PaymentAction.PAYMENT_ACTION_BEGIN) current?.holding.start(this.#state.logClock.nowMs);
    else if (message.action === PaymentAction.PAYMENT_ACTION_CORRECT) this.#correct(request, current);
    else {
      if (ask !== undefined) this.#remove(ask);
      const isWithdrawn = message.action === PaymentAction.PAYMENT_ACTION_WITHDRAW;
      if (payment !== undefined || ask?.isWriting) this.#end(payers[0]!, message.name, isWithdrawn, request);
      else this.#answer(request, {});
    }
  }

  #pay(request: Request, key: string, payment: Payment | undefined, earlier: Ask | undefined): void {
    const { session, message } = request;
    if (earlier?.isWriting) {
      earlier.request = request;
      return;
    }
    if (earlier !== undefined) this.#remove(earlier);
    const app = this.#state.queues.app(session.info.appId);
    if (payment !== undefined && this.#covers(app, payment, message)) {
      this.#answer(request, {});
      return;
    }
    if (this.#asks.size + this.#state.payments.size >= paymentsMax) {
      const text = `${paymentsMax} steps and batches of this shard have paid or wait to pay, which is the limit: begin fewer at a time`;
      this.#answer(request, { code: ErrorCode.QUOTA, message: text });
      return;
    }
    const id = --this.#lastId;
    const ask: Ask = { id, key, app, request, labels: [], lane: undefined, isWriting: false, isTold: false };
    this.#asks.set(key, ask);
    this.#admit(ask);
  }

  /**
   * True if a PAY may have a payment that exists. Only one that this owner has granted, and still counts as starting, is
   * sure to fit into the rates now.
   */
  #covers(app: App, { holding, offset }: Payment, { uses }: taskd.PaymentRequest): boolean {
    const { charges } = holding;
    const isSame = ({ budget, cost }: Charge, i: number): boolean =>
      budget.name === uses[i]!.name && cost === uses[i]!.cost;
    if (holding.phase !== 'unstarted' || charges.length !== uses.length || !charges.every(isSame)) return false;
    return !this.#isOvertaken(app, charges, offset);
  }

  /** Refuses the ask, or puts it into its lane. Withdraws a payment that was made for it, but can't be used. */
  #admit(ask: Ask): void {
    const { app, key, request } = ask;
    const { budgets, payments } = this.#state;
    if (payments.find(key) !== undefined && !this.#ending.has(key))
      this.#end(request.payers[0]!, request.message.name, true, undefined);
    const facts = request.session.isCurrent ? this.#factsOf(app.id, request.payers) : 'ended';
    if (facts === 'unread') {
      this.#unplaced.add(ask);
      return;
    }
    this.#unplaced.delete(ask);
    if (facts === 'ended') {
      this.#refuse(ask, leaseEnded);
      return;
    }
    ask.labels = facts.labels;
    const rows = request.payers.map((payer) => payments.rowOf(payer)).filter((row) => row !== 0);
    const held = new Set(rows.flatMap((row) => budgets.usesOf(row).map(({ name }) => name)));
    const problem = payProblem(app, request.message, held) || this.#misfit(ask);
    if (problem !== '') {
      this.#refuse(ask, { code: ErrorCode.INVALID, message: problem });
      return;
    }
    const names = this.#chargesOf(ask).map(({ budget }) => budget.throttleName);
    ask.lane = this.#laneNamed(app, `${app.id}\n${names.join('\n')}`);
    ask.lane.asks.add(ask);
    this.#untold.add(ask);
    for (const { shard, token } of request.payers) if (shard == null) this.#byToken.add(token, ask);
  }

  #correct(request: Request, payment: Payment | undefined): void {
    const { budgets, payments } = this.#state;
    const { name, uses: used } = request.message;
    const payer = request.payers[0]!;
    const hasEnded =
      name === '' ? this.#factsOf(request.session.info.appId, [payer]) === 'ended' : payment === undefined;
    if (hasEnded) {
      this.#answer(request, leaseEnded);
      return;
    }
    const row = payments.rowOf(payer);
    const ofRun = row === 0 ? [] : budgets.usesOf(row).map((use) => use.name);
    const problem = usedProblem(used, name === '' ? ofRun : payment!.holding.charges.map(({ budget }) => budget.name));
    if (problem !== '') {
      this.#answer(request, { code: ErrorCode.INVALID, message: problem });
      return;
    }
    this.writeCorrection(payer, name, used, request);
  }

  /** With an empty `name`, it concerns the payer's attempt. Without a payer, the record is void. */
  writeCorrection(payer: Payer | undefined, name: string, used: taskd.Use.$Properties[], caller?: Caller): void {
    const message = { epoch: this.#state.ownership.epoch, payer: payer ? payerMessage(payer) : null, name, used };
    this.#decisions.add(RecordType.PAYMENT_CHANGED, taskd.PaymentChanged.encode(message).finish());
    this.#written.add({ caller, ends: undefined });
  }

  #end(payer: Payer, name: string, isWithdrawn: boolean, caller: Caller | undefined): void {
    const message = { epoch: this.#state.ownership.epoch, payer: payerMessage(payer), name, ends: true, isWithdrawn };
    this.#decisions.add(RecordType.PAYMENT_CHANGED, taskd.PaymentChanged.encode(message).finish());
    const ends = paymentKey(payer, name);
    this.#written.add({ caller, ends });
    addCount(this.#ending, ends, 1);
  }

  // Lanes.

  #laneNamed(app: App, name: string): AskLane {
    const existing = this.#lanes.get(name);
    if (existing !== undefined) return existing;
    const lane: AskLane = {
      ...{ name, app, asks: new Set<Ask>(), blocks: 0 },
      candidate: () => this.#candidate(lane),
      labels: () => lane.asks.values().next().value?.labels,
      block: (isBlocked) => (lane.blocks += isBlocked ? 1 : -1),
    };
    this.#lanes.set(name, lane);
    return lane;
  }

  /** Refuses the asks at the front that can't be granted any more. Returns undefined while a budget is throttled. */
  #candidate({ app, asks }: AskLane): (Candidate & { readonly ask: Ask }) | undefined {
    const { runs, payments } = this.#state;
    for (const ask of asks) {
      const problem = this.#misfit(ask);
      if (this.#isAbandoned(ask)) this.#refuse(ask, leaseEnded);
      else if (problem !== '') this.#refuse(ask, { code: ErrorCode.INVALID, message: problem });
      else {
        const charges = this.#chargesOf(ask);
        const row = payments.rowOf(ask.request.payers[0]!);
        const priority = row === 0 ? 0 : runs.priority.get(row);
        return this.#isThrottled(app, charges) ? undefined : { ask, id: ask.id, priority, charges };
      }
    }
    return undefined;
  }

  #serve(lane: AskLane): void {
    const { app } = lane;
    while (lane.blocks === 0 && lane.asks.size > 0 && this.#decisions.room > 0) {
      const candidate = this.#candidate(lane);
      if (candidate === undefined || !this.#turns.mayPay(app, lane, candidate)) return;
      const { ask, charges } = candidate;
      const { message, payers } = ask.request;
      countPending(charges, 1);
      this.#turns.paid(app, lane, candidate);
      this.#leaveLane(ask);
      ask.isWriting = true;
      const made = { appId: app.id, name: message.name, payers: payers.map(payerMessage), costs: paidCosts(charges) };
      const value = taskd.PaymentMade.encode({ epoch: this.#state.ownership.epoch, ...made }).finish();
      this.#decisions.add(RecordType.PAYMENT_MADE, value);
      this.#written.add({ ask, charges, decidedAt: this.#state.nextOffset });
    }
  }

  /** Ends the asks of closed sessions and ended leases, and the payments whose leases in other shards have ended. */
  #sweep(): void {
    this.#sweptMs = this.#state.logClock.monoMs;
    for (const ask of this.#asks.values()) if (ask.lane && this.#isAbandoned(ask)) this.#refuse(ask, leaseEnded);
    for (const { key, appId, name, payers } of this.#state.payments.foreign) {
      if (this.#ending.has(key) || this.#factsOf(appId, payers) !== 'ended') continue;
      if (this.#decisions.room > 0) this.#end(payers[0]!, name, false, undefined);
    }
  }

  #refuse(ask: Ask, refusal: taskd.PaymentAnswer.$Properties): void {
    this.#remove(ask);
    this.#answer(ask.request, refusal);
  }

  #remove(ask: Ask): void {
    this.#asks.delete(ask.key);
    this.#unplaced.delete(ask);
    this.#leaveLane(ask);
  }

  #leaveLane(ask: Ask): void {
    const { lane } = ask;
    if (lane === undefined) return;
    ask.lane = undefined;
    if (lane.asks.delete(ask) && lane.asks.size === 0) this.#lanes.delete(lane.name);
    this.#untold.delete(ask);
    if (ask.isTold) this.#countBatch(ask, -1);
    ask.isTold = false;
    for (const { token } of ask.request.payers) this.#byToken.delete(token, ask);
  }

  /** A batch that waits needs no slot, so its worker may get other runs. */
  #countBatch({ request: { session, message, payers } }: Ask, change: 1 | -1): void {
    if (!message.isBatch || payers[0]!.shard != null) return;
    session.batchWaits(message.name, change);
    // The next `decide` stops counting the rates of its runs as starting.
    if (change === 1) this.#decisions.leaveWork();
    this.#sessions.makeAvailable(session, this.#state.logClock.monoMs);
  }

  // Facts.

  #chargesOf({ app, request, labels }: Ask): Charge[] {
    return this.#state.budgets.charges(app, request.message.uses, labels);
  }

  #misfit({ app, request, labels }: Ask): string {
    return this.#state.budgets.problem(app, request.message.uses, labels);
  }

  #isAbandoned({ app, request }: Ask): boolean {
    return !request.session.isCurrent || this.#factsOf(app.id, request.payers) === 'ended';
  }

  #isThrottled({ throttles }: App, charges: readonly Charge[]): boolean {
    return throttles !== undefined && charges.some(({ budget }) => throttles.budget.has(budget.throttleName));
  }

  /** True if stricter limits or a throttle have reached the log since the offset at which a payment was granted. */
  #isOvertaken(app: App, charges: readonly Charge[], decidedAt: number): boolean {
    return this.#isThrottled(app, charges) || charges.some(({ budget }) => budget.limitedAt >= decidedAt);
  }

  /** The facts of the first lease that has not ended. */
  #factsOf(appId: number, payers: readonly Payer[]): LeaseFacts {
    for (const { shard, run, token } of payers) {
      const facts =
        shard == null ? leaseFacts(this.#state, appId, run, token) : this.#foreign(appId, shard, run, token);
      if (facts !== 'ended') return facts;
    }
    return 'ended';
  }

  #answer({ session, number }: Caller, answer: taskd.PaymentAnswer.$Properties): void {
    if (session.isClosed) return;
    this.#effects.add({ kind: 'payment', sessionId: session.info.sessionId, answer: { number, ...answer } });
  }
}

const leaseEnded: taskd.PaymentAnswer.$Properties = { code: ErrorCode.CONFLICT, message: 'the lease has ended' };

const payerMessage = ({ shard = null, run, token }: Payer): taskd.Payer.$Properties => ({ shard, run, token });

/** Looks up a lease of the app in this shard. */
export function leaseFacts(
  state: Tables<'runs' | 'queues' | 'payments'>,
  appId: number,
  run: number,
  token: number,
): Exclude<LeaseFacts, 'unread'> {
  const { runs, queues, payments } = state;
  const row = payments.rowOf({ run, token });
  if (row === 0 || queues.of(row).app.id !== appId || runs.isErased(row)) return 'ended';
  return { labels: runs.terms.labelsOf(row) };
}
