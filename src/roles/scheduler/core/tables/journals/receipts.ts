/**
 * A *receipt* is what a shard remembers of a signal that has an idempotency key or wants a reply. It belongs to no journal,
 * so it outlasts restarts and follows the signal to the next run. It holds no user data, only a hash and offsets.
 *
 * Receipts expire through two queues, one for each retention period. Only records advance the queues, so all processes
 * have the same receipts.
 */
import { LargeMap } from '../../../../../base/large-map.js';
import type { NumberList } from '../../../../../base/number-list.js';
import { eachOf, isBreak, type Sliced } from '../../../../../base/sliced.js';
import { replayRulesDefaults } from '../../../../../model/replay-rules.js';
import { signalKeyMs } from '../../../../../model/steps.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Section } from '../../formats/section.js';
import type { RunTable } from '../runs/run-table.js';
import type { Journals } from './journals.js';

/** A sender that waits has at least this long to fetch the outcome. */
const askedMs = 600_000;

export interface Receipt {
  /** Offset of the RunSignal. */
  readonly at: number;
  readonly appId: number;
  /** `Journals.firstId` of the run that has the signal. With a reply: the id of the run that has replied. */
  run: number;
  /** Of the signal's key and its scope. '' if it has no key. */
  readonly hash: string;
  /** When that key becomes free. */
  readonly untilMs: number;
  /** When `sweep` next checks whether it has expired. */
  checkMs: number;
  isAsked: boolean;
  /** Offset of the RunStep with the reply, or of the RunReport that has refused the signal. */
  replyAt: number | null;
  /** True if no reply will come, although its run may go on. */
  isClosed: boolean;
  /** True if its outcome was known at the last check. */
  isExpiring: boolean;
}

class Queue {
  #items: Receipt[] = [];
  #first = 0;

  push(receipt: Receipt): void {
    this.#items.push(receipt);
  }

  hasDue(nowMs: number): boolean {
    return this.#first < this.#items.length && this.#items[this.#first]!.checkMs <= nowMs;
  }

  takeDue(nowMs: number): Receipt | undefined {
    if (!this.hasDue(nowMs)) return undefined;
    const receipt = this.#items[this.#first];
    if (++this.#first * 2 >= this.#items.length) [this.#items, this.#first] = [this.#items.slice(this.#first), 0];
    return receipt;
  }

  /** Removes the receipts for which `isRemoved` returns true. */
  *remove(isRemoved: (receipt: Receipt) => boolean): Sliced {
    const kept: Receipt[] = [];
    yield* eachOf(this, (receipt) => {
      if (!isRemoved(receipt)) kept.push(receipt);
    });
    [this.#items, this.#first] = [kept, 0];
  }

  *[Symbol.iterator](): Generator<Receipt> {
    for (let i = this.#first; i < this.#items.length; i++) yield this.#items[i]!;
  }
}

interface State {
  readonly runs: RunTable;
  readonly journals: Journals;
  readonly rules: number;
}

export class Receipts implements Section<taskd.SavedReceipt.$Properties> {
  /** Called once for each `watch`, when the signal's outcome may have changed. */
  onChange: (at: number) => void = () => {};
  readonly #state: State;
  readonly #byOffset = new LargeMap<number, Receipt>();
  readonly #byHash = new LargeMap<string, Receipt>();
  readonly #keyed = new Queue();
  readonly #others = new Queue();
  readonly #watched = new Set<number>();
  readonly #countByApp = new Map<number, number>();

  constructor(state: State) {
    this.#state = state;
  }

  get size(): number {
    return this.#byOffset.size;
  }

  countOf(appId: number): number {
    return this.#countByApp.get(appId) ?? 0;
  }

  of(at: number): Receipt | undefined {
    return this.#byOffset.get(at);
  }

  withHash(hash: string, nowMs: number): Receipt | undefined {
    const receipt = this.#byHash.get(hash);
    return receipt !== undefined && nowMs < receipt.untilMs ? receipt : undefined;
  }

  /** True while the run that has the signal may still reply. */
  isOpen({ run, replyAt, isClosed }: Receipt): boolean {
    const { runs, journals } = this.#state;
    const row = replyAt !== null || isClosed ? 0 : journals.rowFor(run);
    return row !== 0 && runs.isLive(row);
  }

  add(
    { at, appId, run, hash, isAsked }: Pick<Receipt, 'at' | 'appId' | 'run' | 'hash' | 'isAsked'>,
    nowMs: number,
  ): void {
    const untilMs = nowMs + (hash === '' ? askedMs : signalKeyMs);
    this.#insert({
      at,
      appId,
      run,
      hash,
      untilMs,
      checkMs: untilMs,
      isAsked,
      replyAt: null,
      isClosed: false,
      isExpiring: false,
    });
    this.sweep(nowMs, 4);
  }

  /** Changes the signal's receipt, if it has one, and notifies its watchers. */
  update(at: number, fields: Partial<Pick<Receipt, 'run' | 'replyAt' | 'isClosed'>>): void {
    const receipt = this.of(at);
    if (receipt?.replyAt === null && !receipt.isClosed) Object.assign(receipt, fields);
    if (this.#watched.delete(at)) this.onChange(at);
  }

  watch(at: number): void {
    this.#watched.add(at);
  }

  /** Checks up to `countMax` due receipts of each queue. One that wants a reply stays for one more period after its outcome. */
  sweep(nowMs: number, countMax: number): void {
    for (const queue of [this.#keyed, this.#others]) {
      for (let i = 0, receipt: Receipt | undefined; i < countMax && (receipt = queue.takeDue(nowMs)); i++) {
        this.#freeKey(receipt);
        const isOpen = receipt.isAsked && this.isOpen(receipt);
        if (!receipt.isAsked || (receipt.isExpiring && !isOpen)) this.#delete(receipt);
        else this.#others.push(Object.assign(receipt, { isExpiring: !isOpen, checkMs: nowMs + askedMs }));
      }
    }
  }

  hasDue(nowMs: number): boolean {
    return this.#keyed.hasDue(nowMs) || this.#others.hasDue(nowMs);
  }

  *sweepAll(nowMs: number): Sliced {
    for (let i = 0; this.hasDue(nowMs); i++) {
      this.sweep(nowMs, 1);
      if (isBreak(i)) yield;
    }
  }

  /** Drops the replies of the chosen runs, and adds their offsets to `records`. The keys still hold. */
  dropReplies(appId: number, isChosen: (run: number) => boolean, records: { push(offset: number): void }): Sliced {
    return eachOf(this.#byOffset.values(), (receipt) => {
      if (receipt.replyAt === null || receipt.appId !== appId || !isChosen(receipt.run)) return;
      records.push(receipt.replyAt);
      Object.assign(receipt, { replyAt: null, isClosed: true });
    });
  }

  /** Frees the app's keys. From `replayRulesDefaults` on, its receipts go too. */
  *appDeleted(appId: number): Sliced {
    if (this.countOf(appId) === 0) return;
    const isRemoved = (receipt: Receipt): boolean => {
      if (receipt.appId !== appId) return false;
      this.#freeKey(receipt);
      if (this.#state.rules < replayRulesDefaults) return false;
      this.#delete(receipt);
      this.update(receipt.at, {});
      return true;
    };
    for (const queue of [this.#keyed, this.#others]) yield* queue.remove(isRemoved);
  }

  /** A receipt that no longer holds its key is saved without a hash. `untilMs` says in which queue it is. */
  *saved(): Generator<taskd.SavedReceipt.$Properties> {
    for (const receipt of this.#keyed)
      yield { ...receipt, hash: this.#byHash.get(receipt.hash) === receipt ? receipt.hash : '' };
    for (const receipt of this.#others) yield { ...receipt, hash: '', untilMs: 0 };
  }

  restore({
    at,
    appId,
    run,
    hash,
    untilMs,
    checkMs,
    isAsked,
    replyAt,
    isClosed,
    isExpiring,
  }: taskd.SavedReceipt): void {
    const receipt = { at, appId, run, hash, untilMs, checkMs, isAsked, replyAt: replyAt ?? null, isClosed, isExpiring };
    this.#insert(receipt, untilMs === 0 ? this.#others : this.#keyed);
  }

  addNeeded(offsets: NumberList): Sliced {
    return eachOf(this.#byOffset.values(), ({ replyAt }) => offsets.push(replyAt ?? -1));
  }

  weight(): number {
    return this.size;
  }

  #insert(receipt: Receipt, queue: Queue = receipt.hash === '' ? this.#others : this.#keyed): void {
    this.#byOffset.set(receipt.at, receipt);
    if (receipt.hash !== '') this.#byHash.set(receipt.hash, receipt);
    queue.push(receipt);
    this.#countByApp.set(receipt.appId, this.countOf(receipt.appId) + 1);
  }

  #freeKey(receipt: Receipt): void {
    if (this.#byHash.get(receipt.hash) === receipt) this.#byHash.delete(receipt.hash);
  }

  #delete({ at, appId }: Receipt): void {
    this.#byOffset.delete(at);
    if (this.countOf(appId) === 1) this.#countByApp.delete(appId);
    else this.#countByApp.set(appId, this.countOf(appId) - 1);
  }
}
