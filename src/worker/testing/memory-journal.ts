/**
 * The journal of a run in a unit test. It stands in for the scheduler, and has a virtual clock: when the processor only
 * waits, the clock jumps to the next event, which is a timer, a signal, or the end of a child.
 */
import { ErrorCode } from '../../base/errors.js';
import { stepsMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import type { JournalEntry, JournalLink, JournalPage, Step, StoreAnswer } from '../steps/journal-link.js';
import { MemoryPayments } from './memory-payments.js';

const { StepKind } = taskd;

/** After this many suspensions, waits end within the execution. Otherwise a long loop of waits takes quadratic time. */
const suspensionsMax = 100;
/**
 * While a step executes, time passes as usual, so that a sleep can win a race against a step that hangs. A wait then
 * lasts at least this long, which lets an execution that only waits be suspended first.
 */
const realWaitMsMin = 100;

/** How a child has ended: the entry that closes its call, and the virtual time. */
export interface ChildEnd {
  readonly step: Step;
  readonly endedMs: number;
}

/** Resolves with a text that says what the child waits for, if it can never end. */
export type RunChild = (call: Step, runId: string, nowMs: number) => Promise<ChildEnd | string>;

/** What a run shares with its children. */
export interface Family {
  readonly clock: Clock;
  readonly newRunId: () => string;
}

interface Event {
  readonly atMs: number;
  /** A signal, or an entry that closes a wait. */
  readonly step: Step;
}

export class MemoryJournal {
  readonly entries: (JournalEntry & { readonly appendMs: number })[] = [];
  readonly payments: MemoryPayments = new MemoryPayments();
  /** The virtual time. */
  nowMs: number;
  readonly #family: Family;
  readonly #runChild: RunChild;
  /** The open waits by their id, oldest first. */
  readonly #waits = new Map<number, JournalEntry>();
  readonly #inbox: Step[] = [];
  #events: Event[] = [];
  readonly #children = new Set<Promise<void>>();
  /** For each call whose child can never end: why not. */
  readonly #stuck = new Map<number, string>();
  /** Number of entries that executions have stored. Also the id of the last one. */
  #stored = 0;
  #suspensions = 0;
  #read: { readonly from: number; resolve(page: JournalPage): void } | undefined;
  #timer: Timer | undefined;

  constructor(family: Family, nowMs: number, runChild: RunChild) {
    this.#family = family;
    this.nowMs = nowMs;
    this.#runChild = runChild;
  }

  signal(name: string, value: Uint8Array, afterMs: number): void {
    this.#events.push({ atMs: this.nowMs + afterMs, step: { kind: StepKind.STEP_KIND_SIGNAL, name, value } });
  }

  /** Returns the link of one execution. Call `detach` when that execution has ended. */
  link(suspended: (known: number) => void, stored: (step: Step) => void): JournalLink {
    return {
      store: async (steps) => this.#store(steps, stored),
      read: (from) =>
        new Promise((resolve) => {
          this.#read = { from, resolve };
          this.#changed();
        }),
      linger: async () => {
        if (this.#suspensions < suspensionsMax) return;
        // Without progress, the execution suspends, and its driver finds out why.
        if (await this.advance(this.entries.length).catch(() => false)) await new Promise(() => {});
      },
      payments: () => this.payments,
      suspend: (known) => {
        this.#suspensions++;
        suspended(known);
      },
    };
  }

  detach(): void {
    this.#read = undefined;
    this.#timer?.cancel();
  }

  /** Lets time pass until the journal has more than `known` entries. Resolves with false if `untilMs` comes first. */
  async advance(known: number, untilMs: number = Number.MAX_VALUE): Promise<boolean> {
    await this.childrenEnded();
    while (this.entries.length <= known && this.#nextMs <= untilMs) this.#deliverNext();
    this.#changed();
    return this.entries.length > known;
  }

  /** Rejects if a child could not be run. */
  async childrenEnded(): Promise<void> {
    await Promise.all(this.#children);
  }

  /** Describes the open waits, after `advance` has found that none can end. */
  get endlessWaits(): string {
    const texts = [...this.#waits].map(([id, { step }]) =>
      step.kind === StepKind.STEP_KIND_CALL
        ? `call("${step.name}"), whose child waits for ${this.#stuck.get(id)}`
        : `waitFor("${signalOf(step)}"), which has no timeout and gets no ${step.signalName ? 'further ' : ''}signal "${signalOf(step)}"`,
    );
    return texts.join(', and for ');
  }

  #store(steps: readonly Step[], stored: (step: Step) => void): StoreAnswer {
    const [indexes, ids]: [number[], number[]] = [[], []];
    for (const step of steps) {
      if (this.#stored >= stepsMax) {
        const message = `a run may have at most ${stepsMax} steps: submit a new run for the rest of the work`;
        return { indexes, ids, length: this.entries.length, refusal: { code: ErrorCode.QUOTA, message } };
      }
      indexes.push(this.entries.length);
      ids.push(++this.#stored);
      const entry = { id: this.#stored, step, ...(step.child && { childRun: this.#family.newRunId() }) };
      stored(step);
      this.#add(entry);
      if (step.kind !== StepKind.STEP_KIND_RESULT && step.kind !== StepKind.STEP_KIND_FAILURE) this.#open(entry);
    }
    this.#changed();
    return { indexes, ids, length: this.entries.length };
  }

  #add(entry: JournalEntry): void {
    this.entries.push({ ...entry, appendMs: this.nowMs });
    if (entry.step.closes != null) this.#waits.delete(entry.step.closes);
  }

  #open(entry: JournalEntry): void {
    const { id, step } = entry;
    this.#waits.set(id, entry);
    const atMs = step.untilMs ?? (step.delayMs == null ? undefined : this.nowMs + step.delayMs);
    if (atMs !== undefined) this.#events.push({ atMs, step: { kind: StepKind.STEP_KIND_DUE, closes: id } });
    if (step.kind === StepKind.STEP_KIND_WAIT) {
      const at = this.#inbox.findIndex(({ name }) => name === signalOf(step));
      if (at >= 0) this.#deliver(this.#inbox.splice(at, 1)[0]!);
    } else if (step.kind === StepKind.STEP_KIND_CALL) {
      const running = this.#runChild(step, entry.childRun!, this.nowMs).then((end) => {
        this.#children.delete(running);
        if (typeof end === 'string') this.#stuck.set(id, end);
        else this.#events.push({ atMs: end.endedMs, step: { ...end.step, closes: id } });
        this.#changed();
      });
      // `childrenEnded` passes the error on.
      running.catch(() => {});
      this.#children.add(running);
    }
  }

  get #nextMs(): number {
    return this.#events.reduce((least, { atMs }) => Math.min(least, atMs), Number.POSITIVE_INFINITY);
  }

  #deliverNext(): void {
    const nextMs = this.#nextMs;
    const due = this.#events.filter(({ atMs }) => atMs === nextMs);
    this.#events = this.#events.filter(({ atMs }) => atMs !== nextMs);
    for (const { step } of due) {
      if (step.closes != null && !this.#waits.has(step.closes)) continue;
      this.nowMs = Math.max(this.nowMs, nextMs);
      this.#deliver(step);
    }
  }

  #deliver(step: Step): void {
    const takes = (wait: JournalEntry): boolean =>
      wait.step.kind === StepKind.STEP_KIND_WAIT && signalOf(wait.step) === step.name;
    const wait = step.closes == null ? [...this.#waits.values()].find(takes) : this.#waits.get(step.closes);
    if (wait === undefined) this.#inbox.push(step);
    else this.#add({ ...wait, id: 0, step: { ...step, closes: wait.id } });
  }

  /** Answers the pending read, or plans the next event in real time. */
  #changed(): void {
    const read = this.#read;
    if (read === undefined) return;
    this.#timer?.cancel();
    if (read.from < this.entries.length) {
      this.#read = undefined;
      read.resolve({ entries: this.entries.slice(read.from), length: this.entries.length });
    } else if (this.#events.length > 0) {
      this.#timer = this.#family.clock.timer(Math.max(realWaitMsMin, this.#nextMs - this.nowMs), () => {
        this.#deliverNext();
        this.#changed();
      });
    }
  }
}

/** The name of the signal that a WAIT takes. */
function signalOf({ name, signalName }: Step): string {
  return signalName || name!;
}
