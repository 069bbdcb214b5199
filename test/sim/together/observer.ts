/** Reads runs, and checks the promises that need an answer of the cluster: progress, counts, search, output and erasure. */
import { ErrorCode } from '../../../src/base/errors.js';
import type { RunDiscard, RunOutput } from '../../../src/client/client.js';
import { finalStates, type Run, runStates } from '../../../src/model/run.js';
import { shownOf } from '../budgets/output-rules.js';
import { all, ifNotFound, textOf } from '../erasure/reader.js';
import { paidRange } from './budget-rules.js';
import type { Known } from './ledger.js';
import { words } from './processors.js';
import { apps, personal } from './recipes.js';
import { User } from './user.js';

/** Longer than any wait that ends by itself. The longest is that of a broadcast's part for its lost worker. */
const stillMsMax = 45_000;
/** The runs of a deadlock must stay as they are for this long. No sleep or deadline of the load is longer. */
const deadlockMs = 5_000;
const states = runStates.filter((state) => !finalStates.has(state));

export class Observer extends User {
  readonly #watchers: Promise<void>[] = [];

  /** Waits until all runs have ended. Cancels those that say, truly, that they never will. */
  async awaitEnds(): Promise<void> {
    const { client, ledger } = this;
    let [before, sinceMs] = ['', ledger.nowMs];
    for (; ; await this.wait(1_000)) {
      const lists = await Promise.all(apps.map((app) => this.persist(() => client.runs.list(app, { states }))));
      const runs = lists.flat().map((view) => ledger.saw(view));
      const silent = lists
        .flat()
        .find(({ state, waitsFor, isErased }) => !waitsFor && !isErased && state !== 'RUNNING');
      if (silent !== undefined) ledger.broken(`progress: ${ledger.run(silent.id)} doesn't say what it waits for`);
      const now = `${ledger.calls.length} ${runs.map(({ id }) => id)}`;
      if (now !== before) [before, sinceMs] = [now, ledger.nowMs];
      else if (runs.length === 0) return;
      const stillMs = ledger.nowMs - sinceMs;
      const deadlocked = runs.find(({ view }) => view!.waitReason?.code === 'runDeadlock');
      if (deadlocked && !ledger.has("children on their callers' keys")) ledger.broken(`deadlocks: ${deadlocked}`);
      const hopeless = runs.filter(({ view }) => this.#isHopeless(view!));
      if (deadlocked && stillMs > deadlockMs && hopeless.length === 0 && (await this.#hasDeadlockAlarm())) {
        ledger.count('deadlocks');
        hopeless.push(deadlocked);
      }
      if (stillMs > stillMsMax) ledger.broken(`progress: nothing happens to ${runs.join('; ')}`);
      for (const run of hopeless) {
        run.actions.push('cancel');
        ledger.note(`gives up ${run}`);
        await this.try(() => client.runs.cancel(run.id), ErrorCode.CONFLICT);
      }
    }
  }

  async #hasDeadlockAlarm(): Promise<boolean> {
    return (await this.persist(() => this.client.alarms.list())).alarms.some(({ kind }) => kind === 'deadlock');
  }

  /** When all runs have ended, none is counted as unfinished, and none holds a part of a budget. All have paid. */
  async checkCounts(): Promise<void> {
    for (const app of apps) {
      const { scheduled, ready, running, retryWait } = await this.persist(() => this.client.apps.stats(app));
      const budgets = await this.persist(() => this.client.budgets.list(app));
      const counts = [
        scheduled,
        ready,
        running,
        retryWait,
        ...budgets.flatMap(({ inUse, waiting }) => [inUse, waiting]),
      ];
      if (counts.some((count) => count !== 0)) this.ledger.broken(`counts: ${app} still has ${counts}`);
      const spent = budgets.find(({ name }) => name === 'meter')?.spent ?? 0;
      const [least, most] = paidRange(this.ledger, app);
      if (spent < least || spent > most)
        this.ledger.broken(`payments: ${app} has spent ${spent}, not ${least} to ${most}`);
    }
  }

  /** True if the run waits for a worker that doesn't exist, or for the items of a map whose call has failed. */
  #isHopeless({ waitReason }: Run): boolean {
    const { needs, missing } = (waitReason ?? {}) as { needs?: { tags?: string[] }; missing?: number };
    const hasFailedMap = this.ledger.submits.some(({ recipe, run }) => recipe.features.has('map') && run === undefined);
    return needs?.tags?.includes('mistyped') === true || (missing !== undefined && hasFailedMap);
  }

  /** A search yields each run once, and misses none that is still kept. */
  async searchAll(): Promise<void> {
    const { client, ledger } = this;
    const known = ledger.runs;
    const found = (await this.persist(() => all(client.runs.search())))
      .filter(({ app }) => apps.some((each) => each === app))
      .map((view) => ledger.saw(view));
    const repeated = found.find((run, i) => found.indexOf(run) < i);
    if (repeated !== undefined) ledger.broken(`search: ${repeated} comes twice`);
    for (const run of known.filter((each) => !found.includes(each))) {
      const view = await this.persist(() => client.runs.get(run.id).catch(ifNotFound));
      if (view !== undefined) ledger.saw(view);
      if (view !== undefined && !view.isErased) ledger.broken(`search: ${run} is missing`);
      if (view === undefined && !this.#mayBeGone(run)) ledger.broken(`no run is dropped: ${run} is not found`);
    }
  }

  #mayBeGone(run: Known): boolean {
    return run.actions.includes('retention') || this.ledger.has('full disk') || this.ledger.has('wrong clocks');
  }

  /** Follows the output of a new run. A shard that remembers only a few runs can forget it before the history has it. */
  watch(run: Known): void {
    if (run.has('output') && !this.ledger.has('short memory')) this.#watchers.push(this.#checkOutput(run));
  }

  async checkOutputs(): Promise<void> {
    await Promise.all(this.#watchers.splice(0));
    for (const run of this.ledger.runs) if (run.has('output') && run.calls.length > 0) await this.#checkOutput(run);
    if (this.ledger.has('short memory')) return;
    const above = this.ledger.runs.filter((run) => run.has('output')).flatMap(({ path }) => path.slice(1));
    for (const run of new Set(above)) await this.#checkFamilyOutput(run);
  }

  /** A watch with children has each run's own output once and in order, although it begins anew at each cursor. */
  async #checkFamilyOutput(top: Known): Promise<void> {
    const family = this.ledger.runs.filter(({ path }) => path.includes(top));
    if (family.some((run) => this.ledger.mayBeErased(run) || this.#mayBeGone(run))) return;
    const textOfEvent = (event: RunOutput | RunDiscard): string =>
      `${event.passage} ${'value' in event && event.value}`;
    const byRun = new Map<string, string[]>();
    let after: string | undefined;
    const next = async (): Promise<boolean> => {
      for await (const event of this.client.runs.watch(top.id, { children: true, after })) {
        if (!('cursor' in event)) continue;
        byRun.set(event.runId!, [...(byRun.get(event.runId!) ?? []), textOfEvent(event)]);
        after = event.cursor;
        return true;
      }
      return false;
    };
    while (await this.persist(next));
    const haveSucceeded = ({ path }: Known): boolean =>
      path.slice(0, path.indexOf(top) + 1).every(({ view, replayOf }) => view?.state === 'SUCCEEDED' && !replayOf);
    for (const id of new Set([...byRun.keys(), ...family.filter(haveSucceeded).map(({ id }) => id)])) {
      const events = await this.persist(() => all(this.client.runs.watch(id)));
      const own = events.flatMap((event) => ('cursor' in event ? textOfEvent(event) : []));
      if (own.join() !== (byRun.get(id) ?? []).join())
        this.ledger.broken(`output: ${top} has ${byRun.get(id)} of ${id}, which has ${own}`);
      if (id !== top.id && own.length > 0) this.ledger.count('outputs of descendants');
    }
  }

  /** A watch delivers all that is stored. After a success, that is each value once. */
  async #checkOutput(run: Known): Promise<void> {
    const outputs: { value?: unknown; passage: number; cursor: string }[] = [];
    const isErased = () => this.ledger.mayBeErased(run);
    const read = async (): Promise<boolean> => {
      const after = outputs.at(-1)?.cursor;
      for await (const event of this.client.runs.watch(run.id, after ? { after } : {})) {
        if ('cursor' in event) outputs.push(event);
        if (event.type === 'end') this.ledger.saw(event.run);
      }
      return true;
    };
    const isWhole = await this.persist(() =>
      read().catch((error: { code: ErrorCode; message: string }) => {
        if (error.code !== ErrorCode.NOT_FOUND && error.code !== ErrorCode.OFFSET_OUT_OF_RANGE) throw error;
        if (!isErased() && !this.#mayBeGone(run)) this.ledger.broken(`output: ${run}: ${error.message}`);
      }),
    );
    // A parent emits nothing, and a replay doesn't repeat the step that has emitted.
    const emits = run.calls.some(({ isSummary }) => !isSummary) && !(run.replayOf && run.has('steps'));
    if (!isWhole || !emits || isErased() || run.view?.state !== 'SUCCEEDED') return;
    const shown = shownOf(outputs).map(({ value }) => value);
    if (shown.join() !== words.join()) this.ledger.broken(`output: ${run} has ${shown}`);
    this.ledger.count('whole outputs');
  }

  /** No call returns data of an erased run or of its descendants. */
  async checkErased(erased: Known): Promise<void> {
    const { runs } = this.client;
    for (const run of this.ledger.runs.filter(({ path }) => path.includes(erased))) {
      for (const read of [() => runs.get(run.id), () => runs.timeline(run.id), () => all(runs.watch(run.id))]) {
        const answer = await this.try<unknown>(read, ErrorCode.NOT_FOUND);
        if (textOf(answer).includes(personal)) this.ledger.broken(`erasure: ${run} is left after that of ${erased}`);
      }
    }
  }
}
