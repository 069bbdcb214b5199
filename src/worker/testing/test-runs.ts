/** The runs of one unit test, by their offsets in the log. */
import { budgetsMax, costMax } from '../../model/budget-rules.js';
import { checkedBudgetPut } from '../../model/budgets.js';
import { withCallerLabels } from '../../model/labels.js';
import { formatIn, type PayloadFormat } from '../../model/payload.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { Bit, isOwn } from '../../model/setting-origins.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Step, Uses } from '../steps/journal-link.js';
import { type AttemptOptions, hasRetries } from './attempt-options.js';
import { type MemoryShard, testAppId } from './memory-shard.js';
import type { TestBudgets } from './test-payments.js';
import { TestedRun, type TestWork } from './tested-run.js';

const { RecordType } = taskd;

const ample: taskd.BudgetLimits.$Properties = { rate: { count: costMax, perMs: 1 } };

/**
 * Removes the settings that the scheduler must not know in a test:
 * - the timeout, which follows the real clock, so that only the worker's side enforces it;
 * - those that choose workers or split a run;
 * - without `retries`, those that let runs hold up or stop each other.
 */
export function withTestedSettings<W extends Pick<taskd.RunSubmit.$Properties, 'policy' | 'priority'>>(
  work: W,
  retries: boolean,
): W {
  const given = new taskd.RunPolicy(work.policy ?? {});
  const { key, labels, uses, startWithinMs, finishWithinMs, concurrency, rate, share, ordered, overlap } = given;
  const limits = retries && { concurrency, rate, share, ordered, overlap };
  const policy = { key, labels, uses, startWithinMs, finishWithinMs, ...limits };
  return { ...work, policy, timeoutMs: 0, priority: retries ? work.priority : 0 };
}

export class TestRuns implements TestBudgets {
  readonly format: PayloadFormat;
  /** False if the first failure ends a run. */
  readonly retries: boolean;
  readonly areListed: boolean;
  /** The test's own runs. */
  readonly own: number[] = [];
  /** True once a run has `finishWithinMs`. */
  hasDeadline = false;
  readonly #shard: MemoryShard;
  readonly #declarations: readonly taskd.TaskDeclaration.$Properties[];
  readonly #firstId: { readonly shard: number; readonly run: number };
  readonly #byOffset = new Map<number, TestedRun>();
  readonly #replays = new Map<number, number>();
  readonly #budgets = new Set<string>();

  constructor(shard: MemoryShard, options: AttemptOptions, declarations: readonly taskd.TaskDeclaration.$Properties[]) {
    const { runId = '0:1', budgets } = options;
    this.#declarations = declarations;
    this.#shard = shard;
    this.#firstId = parseRunId(runId);
    this.format = formatIn(options);
    this.retries = hasRetries(options);
    this.areListed = budgets !== undefined;
    for (const [name, limits] of Object.entries(budgets ?? {})) this.#putBudget({ name, ...checkedBudgetPut(limits) });
    for (const { policy } of declarations) this.#expect(policy);
  }

  // ---- ids

  get shardNumber(): number {
    return this.#firstId.shard;
  }

  /** What to add to an offset to get the number in its run's id, so that the first run has the id that the test wants. */
  get shift(): number {
    return this.#firstId.run - this.own[0]!;
  }

  idOf(offset: number): string {
    return formatRunId(this.shardNumber, offset + this.shift);
  }

  /** Converts an id from `MemoryShard`. */
  shownId(id: string): string {
    return id && this.idOf(parseRunId(id).run);
  }

  // ---- runs

  /** Throws if a client or the scheduler would refuse one of the runs. */
  submit(works: readonly TestWork[]): void {
    const submits = works.map((work, index) => {
      const run = new TestedRun(work, String(index));
      return [run, this.prepared(run.submission(work.args))] as const;
    });
    for (const [run, submit] of submits) {
      const offset = this.#shard.command(RecordType.RUN_SUBMIT, taskd.RunSubmit.encode(submit).finish());
      this.own.push(offset);
      this.#byOffset.set(offset, run);
    }
  }

  /** Creates the budgets of a submission, and moves large arguments to an artifact. */
  prepared(submit: taskd.RunSubmit.$Properties): taskd.RunSubmit.$Properties {
    const [bytes, argumentsArtifact] = this.#shard.pack(submit.arguments);
    this.#expect(submit.policy);
    return { ...withTestedSettings(submit, this.retries), arguments: bytes, argumentsArtifact };
  }

  #expect(policy: taskd.RunPolicy.$Properties | null | undefined): void {
    this.provide(policy?.uses ?? []);
    if (policy?.finishWithinMs) this.hasDeadline = true;
  }

  childSubmit(caller: number, { child }: Step): taskd.RunSubmit.$Properties {
    return this.prepared(withCallerLabels({ ...child, appId: testAppId }, this.#shard.core.labelsOf(caller)));
  }

  /** The timeout of a child's attempts. The scheduler doesn't know it, so it can't take it from the child's task. */
  timeoutOf({ processor, timeoutMs, retry }: taskd.RunSubmit.$Properties): number {
    const declared = this.#declarations.find(({ name }) => name === processor);
    return isOwn(new taskd.RetryPolicy(retry ?? {}), Bit.timeoutMs, false)
      ? 0
      : timeoutMs || (declared?.timeoutMs ?? 0);
  }

  add(offset: number, run: TestedRun): void {
    this.#byOffset.set(offset, run);
  }

  of(offset: number): TestedRun {
    const known = this.#byOffset.get(offset);
    if (known !== undefined) return known;
    // The scheduler has created this run: for a call that has come through the relay, or else for an unread signal.
    const guest = [...this.#shard.core.calls.guests.values()].find(({ child }) => child === offset);
    const run = this.of(guest?.call.id ?? this.own[0]!);
    this.add(offset, run);
    return run;
  }

  /** The attempts that the option `attempt` adds to the scheduler's count. A restart or a replay counts from 1 again. */
  attemptsBefore({ run, argumentsAt }: { readonly run: number; readonly argumentsAt: number }): number {
    return run === argumentsAt && this.own.includes(run) ? (this.of(run).work.options.attempt ?? 1) - 1 : 0;
  }

  replayed(offset: number, replay: number): void {
    this.add(replay, this.of(offset));
    this.#replays.set(offset, replay);
  }

  /** The run itself, or its latest replay. */
  latest(offset: number): number {
    const replay = this.#replays.get(offset);
    return replay === undefined ? offset : this.latest(replay);
  }

  // ---- budgets

  provide(uses: Uses): void {
    if (this.areListed) return;
    for (const { name } of uses)
      if (!this.#budgets.has(name!) && this.#budgets.size < budgetsMax) this.#putBudget({ name: name!, limits: ample });
  }

  #putBudget(put: taskd.BudgetPut.$Properties & { readonly name: string }): void {
    this.#budgets.add(put.name);
    this.#shard.command(RecordType.BUDGET_PUT, taskd.BudgetPut.encode({ ...put, appId: testAppId }).finish());
  }
}
