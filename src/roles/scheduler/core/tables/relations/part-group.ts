/**
 * A run with `parts`, `broadcast` or `map` is a *parent*. The parent doesn't do the work itself. It is split into
 * *parts*, and each part is executed as a separate run. The parent's `PartGroup` records the outcome of each part.
 *
 * ```
 * parent is due ─RunSplit─▶ RunPart for each part ─┐
 * RunSubmit of a map ─▶ RunSubmit for each item ───┴─ all parts have ended ─RunJoined─▶ summary is READY, or
 *                                                                                      SUCCEEDED, DEAD, CANCELLED
 * ```
 *
 * A *summary* is an optional last step, in which a worker processes the parent with the outcomes of its parts. If a
 * part has not succeeded, the parent is DEAD instead, unless it allows failures (see summaries.ts).
 *
 * If a client replays a dead parent (RunReplay), the new run takes over the group, and the failed parts run again,
 * except those that a client has cancelled or purged. A client can also replay the dead parts one by one. When the last
 * of them succeeds, the group is *repaired*, and the owner replays the parent (ParentReplay).
 */

import { LargeMap } from '../../../../../base/large-map.js';
import { hasParts } from '../../../../../model/policy-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import { PackedRows } from '../../containers/packed-rows.js';
import { Flag, type RunTable, Trait } from '../runs/run-table.js';
import type { IdempotencyStore } from '../submissions/idempotency-keys.js';

const { RunState } = taskd;

export interface Part {
  readonly group: PartGroup;
  readonly index: number;
  /** The id of the part's latest run, or -1 while the part waits for the RunPart record that creates its run. */
  run: number;
  /** The final state of the part's latest run, or 0 if it hasn't ended. */
  state: number;
  /** Offset of the record that ended the part's latest run. -1 until then, and after that run was erased or has expired. */
  cause: number;
  /** True if a client has purged the part's dead letter. */
  isPurged: boolean;
  /** While the part waits for a new run: the row of the dead run whose journal that one will take. Otherwise 0. */
  formerRow: number;
  /** For an item of a map: the offset of the record with its arguments. Otherwise -1. */
  argumentsAt: number;
  needsArtifacts: boolean;
}

export class PartGroup {
  /** The id of the parent. */
  parent: number;
  readonly total: number;
  /** The processor of the parts. */
  readonly processor: string;
  /** For a broadcast, the worker of each part. Otherwise empty. */
  readonly workers: string[];
  /** The parts, by index. For a map, an entry is missing until its item has been submitted. */
  readonly parts: (Part | undefined)[] = [];
  /** The parts that wait for their RunPart record. */
  readonly unborn: Set<Part> = new Set<Part>();
  /** Number of parts that have a run, including runs that have ended. */
  created = 0;
  succeeded = 0;
  failed = 0;
  /** Number of failed parts that are in the list of dead letters. */
  deadLetters = 0;
  isCancelled = false;
  /** The parent's idempotency key, or empty. */
  idempotencyKey = '';
  /** True if the parent went on to its summary although parts had failed. A repair then repeats that summary. */
  isProvisional = false;
  /** Offset of the report that repaired the group, or -1. */
  repairedAt = -1;

  constructor(parent: number, total: number, processor: string, workers: readonly string[]) {
    this.parent = parent;
    this.total = total;
    this.processor = processor;
    this.workers = [...workers];
  }

  /** True if all parts have ended. After a cancellation, parts that never got a run don't count. */
  get isComplete(): boolean {
    return this.succeeded + this.failed === (this.isCancelled ? this.created : this.total);
  }

  /** Number of items of a map that have not been submitted. */
  get missing(): number {
    return this.total - this.created - this.unborn.size;
  }

  /** True for a map that lacks items, if all parts that it has have ended. */
  get awaitsOnlyItems(): boolean {
    return !this.isCancelled && this.missing > 0 && this.succeeded + this.failed + this.missing === this.total;
  }

  /** True if all parts have ended, and none of them can be replayed. */
  get isSettled(): boolean {
    return this.isComplete && this.deadLetters === 0;
  }

  get counts(): taskd.PartCounts.$Properties {
    return { total: this.total, succeeded: this.succeeded, failed: this.failed };
  }

  add(index: number, argumentsAt: number, needsArtifacts: boolean): Part {
    const part = {
      group: this,
      index,
      run: -1,
      state: 0,
      cause: -1,
      isPurged: false,
      formerRow: 0,
      argumentsAt,
      needsArtifacts,
    };
    this.parts[index] = part;
    this.unborn.add(part);
    return part;
  }

  started(part: Part, run: number): void {
    this.unborn.delete(part);
    part.run = run;
    this.created++;
  }

  ended(part: Part, state: number, cause: number): void {
    part.state = state;
    part.cause = cause;
    if (state === RunState.SUCCEEDED) this.succeeded++;
    else this.failed++;
  }

  /** Makes a failed part wait for a new run. */
  reopen(part: Part): void {
    this.failed--;
    this.created--;
    part.run = part.cause = -1;
    part.state = 0;
    this.unborn.add(part);
  }
}

/**
 * Relations between runs, such as parents, parts and inputs. The maps and sets identify a run by its row in the run
 * table, not by its id.
 */
export class RunRelations {
  /** The group of each parent that has been split. */
  readonly groups: Map<number, PartGroup> = new Map<number, PartGroup>();
  readonly parts: Map<number, Part> = new Map<number, Part>();
  /** Parents that the owner must check, to see if they need a decision. See splitter.ts. */
  readonly undecided: Set<number> = new Set<number>();
  /** Unfinished parts of broadcasts. Each is pinned to one worker. */
  readonly pinned: Set<number> = new Set<number>();
  /** The rows that are the `formerRow` of a part. */
  readonly formerParts: Set<number> = new Set<number>();
  /** For each run of a job with `after`: the upstream runs that triggered it. */
  readonly inputs: Map<number, readonly taskd.Input[]> = new Map<number, readonly taskd.Input[]>();
  /** The idempotency key of each run that has one. An ended run keeps its entry, because its replay needs the key. */
  readonly keys: IdempotencyStore;
  /** For each child, and its parts and replays: the run that has called it. See calls.ts. */
  readonly callers: PackedRows<taskd.Caller> = new PackedRows<taskd.Caller>({
    encode: (caller, writer) => taskd.Caller.encode(caller, writer),
    decode: (bytes) => taskd.Caller.decode(bytes),
  });
  /** The rows of the replays that have a correction, or have inherited one. Each has `originals`. See corrections.ts. */
  readonly corrected: Set<number> = new Set<number>();
  /** For a replay: see `RunLinks.originals`. */
  readonly originals: Map<number, readonly number[]> = new Map<number, readonly number[]>();
  /** The row of each call's latest run, by `Caller.originRun`. Replay must not read it, because it has ended runs. */
  readonly latestChildren: LargeMap<number, number> = new LargeMap<number, number>();

  /**
   * For each run that was created for a fire of a job: the planned time of that fire. The run's due time can't serve
   * for this, because it changes with each retry.
   */
  readonly fireMs: OptionalColumn = new OptionalColumn();

  constructor(keys: IdempotencyStore) {
    this.keys = keys;
  }

  /** Sets the part's current run, given by its `row` and `id`. */
  start(part: Part, row: number, id: number): void {
    part.group.started(part, id);
    this.parts.set(row, part);
    if (part.group.workers.length > 0) this.pinned.add(row);
  }

  /** Keeps the dead run of a part in memory until `takeFormer` is called. */
  keepFormer(row: number): void {
    this.parts.get(row)!.formerRow = row;
    this.formerParts.add(row);
  }

  /** Returns the part's `formerRow`, and clears it. */
  takeFormer(part: Part): number {
    const row = part.formerRow;
    part.formerRow = 0;
    this.formerParts.delete(row);
    return row;
  }

  /** True if the run is an ended parent whose group was repaired too late for its last attempt. */
  awaitsReplay(runs: RunTable, row: number): boolean {
    const group = this.groups.get(row);
    if (group === undefined) return false;
    if (group.parent !== runs.id.get(row) || group.repairedAt <= runs.lease.get(row)) return false;
    return runs.isDeadLetter(row) || (group.isProvisional && runs.state.get(row) === RunState.SUCCEEDED);
  }

  /**
   * True if the run is a parent that has succeeded, but that a repair may still replay, or is one of `formerParts`. It must
   * stay in memory.
   */
  mayRepeat(runs: RunTable, row: number): boolean {
    if (this.formerParts.size > 0 && this.formerParts.has(row)) return true;
    const group = this.groups.size === 0 ? undefined : this.groups.get(row);
    if (!group?.isProvisional || group.parent !== runs.id.get(row)) return false;
    return runs.state.get(row) === RunState.SUCCEEDED && (!group.isSettled || this.awaitsReplay(runs, row));
  }

  /** True if the unfinished part in `row` is a replay, or belongs to the replay of its parent. */
  isPartReplayed(runs: RunTable, row: number): boolean {
    if (runs.hasFlag(row, Flag.IS_REPLAY)) return true;
    return runs.hasFlag(runs.find(this.parts.get(row)!.group.parent), Flag.IS_REPLAY);
  }

  /** False if the record that has created the run as a replay has only ids, or if the run is no replay. */
  mayHaveOwnValues(runs: RunTable, row: number): boolean {
    // Each replay with a correction has originals.
    return runs.hasFlag(row, Flag.IS_REPLAY) && (this.callers.has(row) || this.originals.has(row));
  }

  /** Makes a run that has not begun a parent if its policy has parts, and otherwise an ordinary run. */
  expectParts(runs: RunTable, row: number): void {
    runs.setTrait(row, Trait.PARENT, runs.policy.get(row) !== 0 && hasParts(runs.policyOf(row)!));
  }

  /** True for a parent that has no parts yet. */
  awaitsSplit(runs: RunTable, row: number): boolean {
    return runs.hasTrait(row, Trait.PARENT) && !this.groups.has(row);
  }

  /** Makes the run the parent of parts that exist. */
  adopt(runs: RunTable, row: number, group: PartGroup): void {
    this.groups.set(row, group);
    runs.setTrait(row, Trait.PARENT);
  }

  stopAwaitingParts(runs: RunTable, row: number): void {
    runs.clearTrait(row, Trait.PARENT);
    this.undecided.delete(row);
  }

  /** Call this when a run is removed from memory. */
  evict(row: number): void {
    if (this.groups.size > 0 && this.groups.delete(row)) this.undecided.delete(row);
    this.keys.delete(row);
    if (this.parts.size > 0) this.parts.delete(row);
    if (this.inputs.size > 0) this.inputs.delete(row);
    if (this.originals.size > 0 && this.originals.delete(row)) this.corrected.delete(row);
    if (this.callers.size > 0) this.#evictChild(row);
    this.fireMs.delete(row);
  }

  /** Drops the keys of an erased run that has ended, and its right to a replay. */
  erase(row: number): void {
    this.keys.delete(row);
    const caller = this.callers.get(row);
    if (caller !== undefined) {
      const { shard = null, run, depth, originRun, originMs, ancestors } = caller;
      this.callers.set(row, new taskd.Caller({ shard, run, depth, originRun, originMs, ancestors }));
    }
    if (this.formerParts.has(row)) this.takeFormer(this.parts.get(row)!);
  }

  #evictChild(row: number): void {
    const origin = this.callers.get(row)?.originRun ?? -1;
    if (this.latestChildren.get(origin) === row) this.latestChildren.delete(origin);
    this.callers.delete(row);
  }

  /** Makes the run in `row` a child. */
  setCaller(runs: RunTable, row: number, caller: taskd.Caller): void {
    this.callers.set(row, caller);
    runs.terms.setCaller(row, caller);
    // A refused run must not hide the child before it.
    if (runs.hasTrait(row, Trait.PART) || runs.hasFlag(row, Flag.INVALID)) return;
    const latest = this.latestChildren.get(caller.originRun);
    if (latest === undefined || runs.id.get(latest) < runs.id.get(row)) this.latestChildren.set(caller.originRun, row);
  }

  /** Copies the inputs, the fire time and the caller from row `from` to row `to`. */
  copy(from: number, to: number): void {
    const fireMs = this.fireMs.get(from);
    if (fireMs !== undefined) this.fireMs.set(to, fireMs);
    const inputs = this.inputs.get(from);
    if (inputs !== undefined) this.inputs.set(to, inputs);
    const caller = this.callers.get(from);
    if (caller !== undefined) this.callers.set(to, caller);
  }

  /** Like `links`, with what an erasure needs: see ancestors.ts. */
  linksWithAncestors(runs: RunTable, row: number): taskd.RunLinks.$Properties | null {
    const links = this.links(runs, row);
    const ancestors = links?.caller == null ? undefined : this.callers.get(row)!.ancestors;
    if (ancestors?.length) links!.ancestors = ancestors;
    const originals = this.originals.size === 0 ? undefined : this.originals.get(row);
    if (originals === undefined) return links;
    const formerParents = isParent(runs, row) ? originals.map((run) => ({ run })) : [];
    return { ...links, ancestors: [...(ancestors ?? []), ...formerParents], originals: [...originals] };
  }

  /** The replay of a parent takes its parts. So for an erasure, it is a descendant of the parents before it. */
  setOriginals(runs: RunTable, row: number, originals: readonly number[]): void {
    this.originals.set(row, originals);
    if (isParent(runs, row)) runs.terms.setFormerParents(row, originals);
  }

  /** Returns what users and workers see of a run's key, labels and relations; null if it has none. */
  links(runs: RunTable, row: number): taskd.RunLinks.$Properties | null {
    const policy = runs.policyOf(row);
    const caller = this.callers.size === 0 ? undefined : this.callers.get(row);
    const hasTerms = runs.firstLink.get(row) !== 0;
    if (policy === undefined && runs.job.get(row) === 0 && !hasTerms) return null;
    const inputs = this.inputs.get(row);
    const part = this.parts.get(row);
    const parts = part === undefined ? this.groups.get(row)?.counts : { total: part.group.total };
    const fireMs = this.fireMs.get(row) ?? null;
    if (!hasTerms && inputs === undefined && parts === undefined && fireMs === null) return null;
    return {
      key: policy?.key ?? '',
      ordered: policy?.ordered || null,
      labels: runs.terms.labelsOf(row),
      parent: part?.group.parent ?? null,
      part: part?.index ?? 0,
      parts: parts ?? null,
      inputs: [...(inputs ?? [])],
      fireMs,
      caller: caller?.run ?? null,
      callerShard: caller?.shard ?? null,
    };
  }
}

/** Unlike the trait PARENT, this stays true while the summary runs, and after the run's end. */
function isParent(runs: RunTable, row: number): boolean {
  const policy = runs.policyOf(row);
  return policy !== undefined && hasParts(policy) && !runs.hasTrait(row, Trait.PART);
}
