/**
 * Erases runs with their *descendants*: their children and parts, and those of these, in any app. The order:
 *
 * 1. Find the descendants, and check the right and the replay rules in all their apps and shards. Nothing has changed yet.
 * 2. Cancel the runs that have begun, and wait a limited time while they compensate. Find the descendants again.
 * 3. Erase the descendants, then the runs. If that is interrupted, the same selector still leads to what is left.
 *    Without `force`, spare each tree in which a run still undoes its steps. Without `withUndoIncomplete`, spare each
 *    tree in which a run has ended with an incomplete undoing.
 * 4. Erase the children that unfinished runs have created since they were last looked for.
 * 5. Ask the runs that were still at work whether the erasure has cut their undoing off.
 *
 * An id also names the other runs of its chain of replays (see replay-chains.ts). A chain is spared as a whole.
 * A run that has expired hides none of its descendants, because these have the ids of the runs above them.
 */

import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, isTaskdError, TaskdError, unlessNotFound } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { needing } from '../../link/needed-right.js';
import { type App, appFields } from '../../link/schedulers.js';
import { erasedRunsMax } from '../../model/erasure.js';
import type { Erased } from '../../model/generated/answers/outcomes.js';
import { deadStates, finalStates, type Run, runStates } from '../../model/run.js';
import { parentsMax } from '../../model/run-filter.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings } from '../../net/wire/methods.js';
import { pageSize } from '../../runtime/paging.js';
import { elapse } from '../../runtime/waiting.js';
import { ErasedTree, formerIds, isUnfinished, type Target, targetOf } from './erased-tree.js';
import { checkComplete } from './incomplete-error.js';
import type { OwnRuns } from './own-runs.js';
import { ReplayChains } from './replay-chains.js';
import { runFilterOf } from './run-conditions.js';
import { RunLookup, type RunSources } from './run-lookup.js';
import { withReplay } from './run-replays.js';
import { foundRunOf, searchPages } from './search-pages.js';
import type { ShardLog } from './shard-log.js';

export type { Erased };

/** How long cancelled runs may compensate. */
const compensationMsMax = 10_000;
const pollMsMin = 20;
const pollMsMax = 1_000;
/** Maximum number of runs that are read at the same time. */
const readsMax = 200;

/** The options of `runs.erase`. */
export interface EraseOptions {
  /**
   * True: a run that has not undone its steps after 10 s is erased all the same, so its effects may remain. Default: the
   * call leaves that run, and rejects with CONFLICT.
   */
  readonly force?: boolean | undefined;
  /**
   * True: a run that has ended with `isUndoIncomplete` is erased too, and with it the record of what is left to undo. Default,
   * also with `force`: the call leaves that run, and rejects with CONFLICT.
   */
  readonly withUndoIncomplete?: boolean | undefined;
}

/** What an erasure has done so far. @internal */
export interface ErasureOutcome extends Erased {
  /** See `Gaps`. */
  readonly undoing: readonly string[];
  readonly notUndone: readonly string[];
  /** The selected runs that were left because of these. */
  readonly spared: readonly string[];
}

/** Throws an `IncompleteError` if the erasure has spared runs. @internal */
export function completed(outcome: ErasureOutcome, summary = 'the erasure is not complete'): Erased {
  checkComplete(summary, outcome);
  return { undoIncomplete: outcome.undoIncomplete };
}

type Read = () => Promise<readonly Target[]>;
type Claim = (roots: readonly Target[]) => Promise<void>;

/** One erasure, for the length of one call or one step of a bulk action. @internal */
export class RunEraser {
  readonly deadline: Deadline;
  readonly #undoIncomplete = new Set<string>();
  readonly #undoing = new Set<string>();
  readonly #notUndone = new Set<string>();
  /** The runs with `isUndoIncomplete` whose replays have finished the undoing. */
  readonly #undone = new Set<string>();
  readonly #spared = new Set<string>();
  readonly #isForced: boolean;
  readonly #withUndoIncomplete: boolean;
  readonly #sources: RunSources;
  readonly #log: ShardLog;
  readonly #own: OwnRuns;
  readonly #chains: ReplayChains;
  /** The shards in which this erasure may write, by shard and app. */
  readonly #places = new Map<string, App>();

  constructor(sources: RunSources, log: ShardLog, own: OwnRuns, options: EraseOptions) {
    this.#isForced = options.force === true;
    this.#withUndoIncomplete = options.withUndoIncomplete === true;
    this.deadline = sources.schedulers.changeDeadline();
    this.#sources = sources;
    this.#log = log;
    this.#own = own;
    this.#chains = new ReplayChains(sources, this.deadline);
  }

  get outcome(): ErasureOutcome {
    return {
      undoIncomplete: [...this.#undoIncomplete],
      undoing: [...this.#undoing],
      notUndone: [...this.#notUndone],
      spared: [...this.#spared],
    };
  }

  /**
   * Finds a run, also an expired one that has a kept descendant. For an expired one without, it finds the kept replay.
   * Otherwise rejects with NOT_FOUND.
   */
  async #find(id: string): Promise<Target> {
    try {
      return targetOf(await needing('manage', new RunLookup(this.#sources, id).find(this.deadline)));
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      for await (const [found] of this.#below([parseRunId(id)])) {
        if (found === undefined) continue;
        const app = appOfAncestor(found, id);
        return { id, app, state: 'CANCELLED', parent: undefined, replayOf: undefined, hasBegun: true, isErased: true };
      }
      const replay = await this.#chains.replayOf({ id });
      if (replay === undefined) throw error;
      return targetOf(replay);
    }
  }

  /** Finds the runs, for a duplicate also the run that has executed in its place, and the chains of all these. */
  async findNamed(ids: readonly string[]): Promise<Target[]> {
    const withFirst = async (id: string): Promise<Target[]> => {
      const run = await this.#find(id);
      const first = run.duplicateOf === undefined ? undefined : await unlessNotFound(this.#find(run.duplicateOf));
      return first === undefined ? [run] : [run, first];
    };
    return this.#chains.around((await Promise.all(ids.map(withFirst))).flat());
  }

  /** Erases what `findNamed` finds. An erased dead letter can't be replayed, so the chains stop growing. */
  async eraseNamed(ids: readonly string[]): Promise<void> {
    do await this.erase(() => this.findNamed(ids));
    while (await this.#chains.haveGrown());
  }

  /**
   * `read` returns the runs to erase, in their current state. It is called again while they compensate. `claim` gets the
   * runs that are about to be stopped, before anything has changed. It may cancel them, and `read` may then leave some out.
   */
  async erase(read: Read, claim?: Claim): Promise<void> {
    if (claim !== undefined) {
      const tree = await this.#look(read);
      const serving = await this.#servingUndoings(tree);
      await claim(tree.roots.filter(({ id }) => !serving.has(id)));
      this.deadline.renew();
    }
    try {
      return await this.#erase(read, ({ hasBegun }) => hasBegun);
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.CONFLICT)) throw error;
      // A run has stored its first step since it was read.
      return this.#erase(read, () => true);
    }
  }

  async #erase(read: Read, mayHaveBegun: (run: Target) => boolean): Promise<void> {
    const first = await this.#look(read);
    const serving = await this.#servingUndoings(first);
    const mustWait = serving.size > 0 || first.unfinished.some(mayHaveBegun);
    const tree = mustWait ? await this.#stop(first, () => this.#look(read), serving, mayHaveBegun) : first;

    const undoing = this.#spare(tree, serving).concat(await this.#spareNotUndone(tree.runs.concat(tree.descendants)));
    // An undoing needs the runs below it, and a later erasure finds it by the runs above it.
    const tops = tree.topsOf(undoing);
    const spared = new Set(tops.concat(await this.#descendants(tops)).flatMap((run) => [run.id, ...formerIds(run)]));
    const isErased = ({ id }: Target): boolean => !spared.has(id);
    const [runs, descendants] = [tree.runs.filter(isErased), tree.descendants.filter(isErased)];
    await this.#write(descendants);
    await this.#write(runs);

    const erased = new Map(runs.concat(descendants).map((run) => [run.id, run]));
    for (
      let parents = first.unfinished.concat(descendants.filter(isUnfinished)).filter(isErased);
      parents.length > 0;
    ) {
      const late = (await this.#descendants(parents)).filter((run) => !erased.has(run.id) && isErased(run));
      await this.#write(late);
      for (const run of late) erased.set(run.id, run);
      parents = late.filter(isUnfinished);
    }
    await this.#noteUndoings([...erased.values()]);
    for (const run of tree.runs) if (!isErased(run)) this.#spared.add(run.id);
  }

  #spare({ unfinished }: ErasedTree, serving: ReadonlySet<string>): Target[] {
    const undoing = this.#isForced ? [] : unfinished.filter((run) => run.mayUndo || serving.has(run.id));
    for (const { id } of undoing) this.#undoing.add(id);
    return undoing;
  }

  /** The steps of such a run are the only record of the effects that remain. */
  async #spareNotUndone(runs: readonly Target[]): Promise<Target[]> {
    const flagged = runs.filter((run) => run.isUndoIncomplete);
    const check = async ({ id, state, isErased }: Target): Promise<void> => {
      if (deadStates.includes(state)) {
        // A dead letter keeps its flag when a replay finishes the undoing.
        const dead = await unlessNotFound(new RunLookup(this.#sources, id).find(this.deadline));
        const run = dead && (await withReplay(this.#sources, dead));
        if (!run?.isUndoIncomplete) return void this.#undone.add(id);
      }
      if (!isErased && !this.#withUndoIncomplete) this.#notUndone.add(id);
    };
    const size = pageSize(this.#sources.schedulers, readsMax);
    for (let from = 0; from < flagged.length; from += size) {
      this.deadline.renew();
      await Promise.all(flagged.slice(from, from + size).map(check));
    }
    return flagged.filter(({ id }) => this.#notUndone.has(id));
  }

  async #look(read: Read): Promise<ErasedTree> {
    const runs = await read();
    for (const run of runs) await this.#placeOf(run);
    const descendants = await this.#descendants(runs);
    for (const run of descendants) await this.#placeOf(run);
    return new ErasedTree(runs, descendants);
  }

  /** Stops the unfinished runs, except those in `serving`, and waits a limited time for all of them. */
  async #stop(
    tree: ErasedTree,
    look: () => Promise<ErasedTree>,
    serving: ReadonlySet<string>,
    mayHaveBegun: (run: Target) => boolean,
  ): Promise<ErasedTree> {
    const { clock } = this.#sources;
    const handled = new Set(serving);
    let endMs: number | undefined;
    for (let polls = 0; tree.unfinished.length > 0 && (endMs === undefined || clock.monotonicMs() < endMs); polls++) {
      // A parent cancels its own children, except those with which it compensates.
      const roots = tree.roots.filter(({ id }) => !handled.has(id) && handled.add(id));
      // These have nothing to undo, and must not start during the wait.
      const idle = new Set(roots.filter((run) => !mayHaveBegun(run) && tree.isSelected(run)));
      await this.#write([...idle]);
      await this.#cancel(roots.filter((run) => !idle.has(run)));
      endMs ??= clock.monotonicMs() + compensationMsMax;
      await elapse(clock, Math.min(doubledMs(pollMsMin, pollMsMax, polls), Math.max(0, endMs - clock.monotonicMs())));
      this.deadline.renew();
      tree = await look();
    }
    return tree;
  }

  /**
   * Finds the roots below a run that undoes its steps, and that is not being erased. Such a child may be its refund. If it
   * isn't, it has been cancelled already. The child's own flag also covers callers that the token may not see.
   */
  async #servingUndoings({ roots }: ErasedTree): Promise<Set<string>> {
    const serving = new Set<string>();
    if (this.#isForced) return serving;
    const answers = new Map<string, Promise<boolean>>();
    const undoes = (id: string | undefined): Promise<boolean> | boolean => {
      if (id === undefined) return false;
      if (!answers.has(id)) answers.set(id, ask(id));
      return answers.get(id)!;
    };
    const ask = async (id: string): Promise<boolean> => {
      const run = await new RunLookup(this.#sources, id).find(this.deadline).catch((error: unknown) => {
        if (!isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.FORBIDDEN)) throw error;
      });
      if (run === undefined || !isUnfinished(run)) return false;
      return (run.mayUndo === true && run.state === 'CANCELLING') || undoes(targetOf(run).parent);
    };
    const children = roots.filter(({ parent, isErased }) => parent !== undefined && !isErased);
    const size = pageSize(this.#sources.schedulers, readsMax);
    for (let from = 0; from < children.length; from += size) {
      this.deadline.renew();
      const page = children.slice(from, from + size);
      await Promise.all(
        page.map(async ({ id, parent, servesUndoing }) => (servesUndoing || (await undoes(parent))) && serving.add(id)),
      );
    }
    return serving;
  }

  /** Call this before an app's runs are erased without `force`. If an undoing is at stake, it stops them, and returns true. */
  async awaitUndoingsOf(app: string): Promise<boolean> {
    const read = (): Promise<Target[]> => this.#unfinishedOf(app);
    const runs = await read();
    const isAtStake =
      runs.some((run) => run.mayUndo) || (await this.#servingUndoings(new ErasedTree(runs, []))).size > 0;
    if (isAtStake) await this.erase(read);
    return isAtStake;
  }

  /**
   * Call this before an app's runs are erased at once, which can spare none. The outcome has those that must stay. Each
   * page that another follows renews `deadline`, the time limit of the app's removal.
   */
  async findNotUndoneOf(app: string, deadline: Deadline): Promise<void> {
    if (this.#withUndoIncomplete) return;
    const filter = runFilterOf({ app, states: [...finalStates], withErased: false });
    for await (const { runs, next } of searchPages(this.#sources, { filter }, deadline)) {
      await this.#spareNotUndone(
        runs.flatMap((each) => (each.run!.isUndoIncomplete ? targetOf(foundRunOf(each)) : [])),
      );
      if (next === undefined) return;
    }
  }

  /** Only cancels the unfinished runs of an app, and waits for them as an erasure does. */
  async cancelRunsOf(app: string): Promise<void> {
    const look = async (): Promise<ErasedTree> => new ErasedTree(await this.#unfinishedOf(app), []);
    const first = await look();
    const serving = await this.#servingUndoings(first);
    this.#spare(await this.#stop(first, look, serving, () => true), serving);
  }

  async #unfinishedOf(app: string): Promise<Target[]> {
    const filter = runFilterOf({ app, states: runStates.filter((state) => isUnfinished({ state })) });
    const runs: Target[] = [];
    for await (const page of searchPages(this.#sources, { filter }, this.deadline)) {
      for (const found of page.runs) if (!found.run!.isErased) runs.push(targetOf(foundRunOf(found)));
    }
    return runs;
  }

  /** `erased` has the runs as they were before their erasure. */
  async #noteUndoings(erased: readonly Target[]): Promise<void> {
    for (const { id, isUndoIncomplete } of erased)
      if (isUndoIncomplete && !this.#undone.has(id)) this.#undoIncomplete.add(id);
    const atWork = erased.filter((run) => isUnfinished(run) && run.hasBegun);
    const size = pageSize(this.#sources.schedulers, readsMax);
    const read = (id: string): Promise<Run | undefined> =>
      unlessNotFound(new RunLookup(this.#sources, id).find(this.deadline));
    for (let from = 0; from < atWork.length; from += size) {
      this.deadline.renew();
      const runs = await Promise.all(atWork.slice(from, from + size).map(({ id }) => read(id)));
      for (const run of runs) if (run?.isUndoIncomplete) this.#undoIncomplete.add(run.id);
    }
  }

  /**
   * Call this after the runs of an app were erased. `deletedAt` has the offset of the `AppDelete` in each of its shards.
   * Erases their descendants in other apps.
   */
  async eraseChildrenOf(app: string, deletedAt: ReadonlyMap<number, number>): Promise<void> {
    this.#own.clear();
    const isBelow = (offsets: ReadonlyMap<number, number>, id: string): boolean => {
      const { shard, run } = parseRunId(id);
      return run < (offsets.get(shard) ?? Number.POSITIVE_INFINITY);
    };
    // A search by parents reads most of the history, so it is only for the children that name no ancestor in this app:
    // those of older releases, and those in the app itself that were created after its deletion.
    const ancestorsFrom = await this.#ancestorsFrom(app, deletedAt.keys());
    const lateCallers = new Set<string>();
    await this.#eraseChildrenOfSome(app, ({ id, caller, isErased, isUndoIncomplete }) => {
      if (isErased && isUndoIncomplete) this.#undoIncomplete.add(id);
      if (!isErased && caller !== undefined && isBelow(deletedAt, caller)) lateCallers.add(caller);
      return isBelow(ancestorsFrom, id);
    });
    if (lateCallers.size > 0) await this.#eraseChildrenOfSome(app, ({ id }) => lateCallers.has(id));
    const isDeleted = (ancestor: Ancestor): boolean =>
      ancestor.app === app && ancestor.run < (deletedAt.get(ancestor.shard) ?? Number.POSITIVE_INFINITY);
    for await (const page of this.#below([{ app }])) {
      const ancestors = page.flatMap((found) => (found.run!.isErased ? [] : ancestorsOf(found).filter(isDeleted)));
      const ids = [...new Set(ancestors.map(({ shard, run }) => formatRunId(shard, run)))];
      await this.erase(() => this.#children(ids));
    }
  }

  /** Calls `isChosen` for each run of the app, and erases the children of the erased ones that it chooses. */
  async #eraseChildrenOfSome(app: string, isChosen: (run: Run) => boolean): Promise<void> {
    for await (const page of searchPages(this.#sources, { filter: { app } }, this.deadline)) {
      const ids = page.runs.map(foundRunOf).flatMap((run) => (isChosen(run) && run.isErased ? run.id : []));
      await this.erase(async () => (await this.#children(ids)).filter((run) => run.app !== app || !run.isErased));
    }
  }

  /** Returns `AppSettingsResponse.ancestors_from` of the shards that have it. */
  async #ancestorsFrom(name: string, shards: Iterable<number>): Promise<Map<number, number>> {
    const { schedulers } = this.#sources;
    const { app } = await schedulers.locate(name, { verb: 'manage', deadline: this.deadline });
    const offsets = new Map<number, number>();
    for (const shard of shards) {
      const { ancestorsFrom } = await schedulers.ask(shard, appSettings, appFields({ ...app, shard }), this.deadline);
      if (ancestorsFrom != null) offsets.set(shard, ancestorsFrom);
    }
    return offsets;
  }

  async eraseRemovedJobs(name: string, removedJobs: taskd.RemovedJobs.$Properties): Promise<void> {
    const { schedulers } = this.#sources;
    const { app } = await schedulers.locate(name, { verb: 'manage', deadline: this.deadline });
    await this.#store(app, { removedJobs });
  }

  /** Checks that the token may erase in the run's app. */
  async #placeOf({ id, app: name }: Target): Promise<App> {
    const { schedulers } = this.#sources;
    const { shard } = parseRunId(id);
    const key = `${shard} ${name}`;
    if (!this.#places.has(key)) {
      const { app } = await schedulers.locateIn(name, shard, { verb: 'manage', deadline: this.deadline });
      this.#places.set(key, app);
    }
    return this.#places.get(key)!;
  }

  async #descendants(runs: readonly Target[]): Promise<Target[]> {
    const seen = new Set(runs.map((run) => run.id));
    let found: Target[] = [];
    for (let level = runs; level.length > 0; found = found.concat(level)) {
      const originals = await Promise.all(level.flatMap((run) => (run.replayOf ? this.#originals(run, seen) : [])));
      const ids = level.flatMap((run) => [run.id, ...(run.originals ?? [])]).concat(originals.flat());
      const children = await this.#search([...new Set(ids)]);
      level = children.filter((child) => !seen.has(child.id) && seen.add(child.id));
    }
    return found;
  }

  /**
   * A replay takes over the children of the runs before it, but these children still name those runs.
   * This finds the runs that `Target.originals` lacks, such as those from before replay rules 23.
   */
  async #originals({ replayOf }: Target, seen: ReadonlySet<string>): Promise<string[]> {
    const ids: string[] = [];
    for (let id = replayOf; id !== undefined && !seen.has(id);) {
      ids.push(id);
      id = (await unlessNotFound(new RunLookup(this.#sources, id).find(this.deadline)))?.replayOf;
    }
    return ids;
  }

  /** The topmost descendants that are kept. */
  async #children(ids: readonly string[]): Promise<Target[]> {
    const found = new Map((await this.#search(ids)).map((run) => [run.id, run]));
    const given = new Set(ids);
    return [...found.values()].filter(({ parent = '' }) => given.has(parent) || !found.has(parent));
  }

  /** The children and parts of these runs, and the runs that have them as ancestors. A run may come twice. */
  async #search(ids: readonly string[]): Promise<Target[]> {
    const children: Target[] = [];
    const size = pageSize(this.#sources.schedulers, parentsMax);
    for (let from = 0; from < ids.length; from += size) {
      for await (const runs of this.#below(ids.slice(from, from + size).map(parseRunId))) {
        for (const found of runs) children.push(targetOf(foundRunOf(found)));
      }
    }
    return children;
  }

  async *#below(parents: taskd.RunName.$Properties[]): AsyncGenerator<readonly taskd.FoundRun[], void, undefined> {
    const filter = { parents, withDescendants: true };
    for await (const { runs, hasHidden } of searchPages(this.#sources, { filter }, this.deadline)) {
      if (hasHidden) throw hiddenChild();
      yield runs;
    }
  }

  /** The record changes nothing for a run that has ended meanwhile, or that is already compensating. */
  async #cancel(runs: readonly Target[]): Promise<void> {
    const cancel = async (target: Target): Promise<void> => {
      const value = taskd.RunCancel.encode({ run: parseRunId(target.id).run }).finish();
      await this.#log.append(await this.#placeOf(target), taskd.RecordType.RUN_CANCEL, value, this.deadline);
    };
    const size = pageSize(this.#sources.schedulers, erasedRunsMax);
    for (let from = 0; from < runs.length; from += size) {
      this.deadline.renew();
      await Promise.all(runs.slice(from, from + size).map(cancel));
    }
  }

  /** Resolves once no call returns the values of these runs. */
  async #write(targets: readonly Target[]): Promise<void> {
    const byPlace = new Map<App, number[]>();
    for (const target of targets) {
      const app = await this.#placeOf(target);
      if (!byPlace.has(app)) byPlace.set(app, []);
      byPlace.get(app)!.push(parseRunId(target.id).run);
    }
    this.#own.clear();
    const size = pageSize(this.#sources.schedulers, erasedRunsMax);
    const writing = [...byPlace].map(async ([app, ids]) => {
      for (let from = 0; from < ids.length; from += size) {
        await this.#store(app, { runs: ids.slice(from, from + size) });
      }
    });
    await Promise.all(writing);
  }

  async #store(app: App, erasure: taskd.RunErase.$Properties): Promise<void> {
    const value = taskd.RunErase.encode({ ...erasure, appId: app.appId, force: this.#isForced || null }).finish();
    const stored = await this.#log.append(app, taskd.RecordType.RUN_ERASE, value, this.deadline);
    await this.#log.obeyed(app, 'the erasure', stored, this.deadline);
  }
}

interface Ancestor {
  readonly shard: number;
  readonly run: number;
  readonly app: string;
}

function ancestorsOf({ run: view }: taskd.FoundRun): Ancestor[] {
  const ancestors = (view!.links?.ancestors ?? []) as taskd.Ancestor[];
  return ancestors.map(({ shard, run, app }) => ({ shard: shard ?? view!.shard!, run, app }));
}

/** An ancestor names its app only where the app changes on the way down. */
function appOfAncestor(descendant: taskd.FoundRun, id: string): string {
  const ancestors = ancestorsOf(descendant);
  const index = ancestors.findIndex(({ shard, run }) => formatRunId(shard, run) === id);
  return ancestors.find(({ app }, i) => index >= 0 && i >= index && app !== '')?.app ?? descendant.run!.app!;
}

function hiddenChild(): TaskdError {
  const problem = 'a run has a child in an app that the token may not see, so the erasure is not complete';
  return new TaskdError(ErrorCode.FORBIDDEN, `${problem}: repeat it with a token that has "manage" for that app too`);
}
