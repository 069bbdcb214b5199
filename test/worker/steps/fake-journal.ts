import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { Clock, Timer } from '../../../src/runtime/clock.js';
import { Attempt } from '../../../src/worker/attempts/attempt.js';
import { failureReport, type Report } from '../../../src/worker/attempts/report.js';
import type { TaskContext } from '../../../src/worker/processors/processor.js';
import type {
  JournalEntry,
  JournalLink,
  PayingStep,
  PaymentLink,
  Refusal,
  Step,
} from '../../../src/worker/steps/journal-link.js';
import { ManualClock } from '../../support/manual-clock.js';

const { StepKind } = taskd;
const opening = [StepKind.STEP_KIND_RETRY, StepKind.STEP_KIND_SLEEP, StepKind.STEP_KIND_WAIT, StepKind.STEP_KIND_CALL];

export type Flow = (context: TaskContext) => unknown;

/** One execution. It has ended once `value`, `report` or `known` is set. */
export interface Executed {
  readonly attempt: Attempt;
  value?: unknown;
  report?: Report;
  error?: unknown;
  /** What the execution knew when it was suspended. */
  known?: number;
  isReady?: boolean | undefined;
  awaited?: PayingStep | undefined;
  /** Set this to cut the execution off from its journal and its clock, as a crash does. */
  isDead: boolean;
}

/** A run's journal in memory. The test closes its waits. */
export class FakeJournal {
  readonly clock: ManualClock = new ManualClock();
  readonly entries: JournalEntry[] = [];
  /** The ids of the open waits, by name. */
  readonly open: Map<string, number> = new Map();
  readonly warnings: string[] = [];
  readonly lines: string[] = [];
  /** The calls that steps await, and what declares that a deadlock. */
  inSteps: { readonly ids: readonly number[]; readonly deadlock: () => void } | undefined;
  /** Set this for a flow that pays. */
  payments: PaymentLink | undefined;
  seenEntries = 0;
  busyMs = 0;
  isCancelled = false;
  isUndoing = false;
  beginsStepsAfterCancel = false;
  isDraining = false;
  /** If false, lingering ends at once. */
  lingers = false;
  originMs = 1_000;
  refuses: (step: Step) => Refusal | undefined = () => undefined;
  /** Resolves when a call of the link may go on. */
  latency: () => Promise<void> = () => Promise.resolve();
  /** Whether a read leaves an entry's value out. */
  leavesOut: () => boolean = () => false;
  loadRefusal: Refusal | undefined;
  #readers: (() => void)[] = [];

  /** The entries as text, such as `RESULT charge`. */
  get listed(): string[] {
    return this.entries.map(({ step }) => `${StepKind[step.kind!].slice(10)} ${step.name ?? ''}`.trim());
  }

  /** Closes a wait. By default, its time has come. */
  close(name: string, step: Step = { kind: StepKind.STEP_KIND_DUE }, childRun = ''): void {
    this.#add({ id: 0, step: { ...step, closes: this.open.get(name)! }, childRun });
    this.open.delete(name);
  }

  signal(name: string, value: unknown): void {
    this.close(name, { kind: StepKind.STEP_KIND_SIGNAL, value: Buffer.from(JSON.stringify(value)) });
  }

  /** Starts an execution, and lets it run until it needs time or an entry. */
  async run(flow: Flow): Promise<Executed> {
    const executed = this.start(flow);
    await this.clock.settle();
    return executed;
  }

  start(flow: Flow): Executed {
    const { entries, originMs, isCancelled, isUndoing, seenEntries, busyMs } = this;
    const journal = {
      length: entries.length,
      originRun: 5,
      originMs,
      isCancelled: isCancelled || isUndoing,
      isUndoing,
      beginsStepsAfterCancel: this.beginsStepsAfterCancel,
      busyMs,
      ...(entries.length > 0 && { seenEntries }),
    };
    const attempt = new Attempt(
      taskd.Dispatch.create({ run: 5, token: 6, journal }),
      3,
      (_, context) => flow(context as TaskContext),
      {
        write: (_, { text, progress }) => void this.lines.push(String(progress ?? text)),
      },
    );
    const executed: Executed = { attempt, isDead: false };
    const clock: Clock = {
      monotonicMs: () => this.clock.monotonicMs(),
      wallMs: () => this.clock.wallMs(),
      timer: (delayMs, callback): Timer => this.clock.timer(delayMs, () => executed.isDead || callback()),
      defer: (callback) => this.clock.defer(() => executed.isDead || callback()),
    };
    attempt.stepHost = {
      clock,
      format: undefined,
      linkOf: () => this.#link(executed),
      wentOn: (_, ms) => void (this.busyMs = Math.max(this.busyMs, ms)),
      warn: (_, message) => void this.warnings.push(message),
    };
    attempt.execute().then(
      (value) => Object.assign(executed, { value }),
      (error: unknown) => Object.assign(executed, { error, report: failureReport(error, attempt.stopCause) }),
    );
    return executed;
  }

  #link(executed: Executed): JournalLink {
    const travel = async (): Promise<void> => {
      await this.latency();
      if (executed.isDead) await new Promise(() => {});
    };
    return {
      storeDefaults: async () => undefined,
      store: async (steps) => {
        await travel();
        const answer = { indexes: [] as number[], ids: [] as number[], isDraining: this.isDraining };
        for (const step of steps) {
          const refusal = this.refuses(step);
          if (refusal !== undefined) return { ...answer, length: this.entries.length, refusal };
          const id = 100 + this.entries.length;
          answer.indexes.push(this.entries.length);
          answer.ids.push(id);
          if (opening.includes(step.kind!)) this.open.set(step.name!, id);
          if (step.closes) this.open.delete(step.name!);
          this.#add({ id, step });
        }
        const { length } = this.entries;
        await travel();
        return { ...answer, length };
      },
      read: async (from) => {
        if (from >= this.entries.length) await new Promise<void>((resolve) => this.#readers.push(resolve));
        const given = (entry: JournalEntry, i: number): JournalEntry =>
          entry.step.value && this.leavesOut()
            ? { ...entry, step: { ...entry.step, value: null }, leftOut: { index: from + i, id: entry.id } }
            : entry;
        const page = { entries: this.entries.slice(from, from + 500).map(given), length: this.entries.length };
        await travel();
        return page;
      },
      load: async ({ index }) => {
        await travel();
        return this.loadRefusal ? { refusal: this.loadRefusal } : { value: this.entries[index]!.step.value! };
      },
      linger: (limitMs) => new Promise((end) => (this.lingers && limitMs > 0 ? this.clock.timer(limitMs, end) : end())),
      awaitsInStep: (ids) => new Promise((deadlock) => (this.inSteps = { ids, deadlock })),
      payments: () => this.payments!,
      suspend: (known, isReady, awaited) => {
        executed.awaited = awaited;
        executed.known = this.seenEntries = known;
        executed.isReady = isReady;
      },
    };
  }

  #add(entry: JournalEntry): void {
    this.entries.push(entry);
    for (const wake of this.#readers.splice(0)) wake();
  }
}
