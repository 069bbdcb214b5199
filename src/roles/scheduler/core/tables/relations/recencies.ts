/**
 * Decides which runs must not be replayed, because their work would overwrite that of a newer submission.
 *
 * A newer run *supersedes* an older one if they have the same debounce key, or if they are rivals (see run-lines.ts) and
 * either has 'cancel-previous'. It does so while it is unfinished, and for good when it succeeds or dies. A replay is no
 * newer submission, so it supersedes nothing.
 *
 * Replay can't look for newer runs that have ended, because schedulers differ in which of them they remember. So a
 * submission has a *recency*, which says whether it is still the newest of its key. All runs that do the
 * submission's work share the recency: its replays, its parts, and its descendants in the same app.
 *
 * Some of that work is out of the reach of a cancel of the submitted run: the children of a dead letter, and a part or
 * child that was replayed alone. Such dead letters and replays are *strays*, and a newer submission stops their work.
 *
 * A descendant in another app can't share a recency, because replay sees one shard. So its callers keep theirs for as long
 * as their shard remembers them, and a client asks about them before it replays that descendant.
 *
 * A child's recency outlasts its dead letter. Otherwise the replay of its caller would create it anew, as the newest run.
 *
 * Most runs need no recency. A run gets its own when it dies, gets a part or a child, or meets 'cancel-previous'.
 */

import { flatText } from '../../../../../base/flat-text.js';
import { SetMap } from '../../../../../base/set-map.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { replayRulesOutcomes, replayRulesTogether } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { keyHash } from '../../formats/key-hash.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Journals } from '../journals/journals.js';
import { Flag, type RunTable, Trait } from '../runs/run-table.js';
import type { Debounces } from './debounces.js';
import type { RunRelations } from './part-group.js';
import type { RunLines } from './run-lines.js';

const { Overlap, RunState, StepKind } = taskd;
const { RECENCY_DEBOUNCE, RECENCY_CANCEL_PREVIOUS, RECENCY_RIVAL } = taskd.RecencyKind;

/** What `Recencies` uses of `ShardState`. */
interface RecencyState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly relations: RunRelations;
  readonly debounces: Debounces;
  readonly lines: RunLines;
  readonly journals: Journals;
  readonly rules: number;
}

interface Recency {
  readonly kind: taskd.RecencyKind;
  /** The hash of a scope as in `Debounced`. A recency can outlast the run with the key, which may expire. */
  readonly scope: string;
  /** The id of the submitted run, or of its latest replay. */
  run: number;
  /** A newer run has succeeded or died. */
  isLost: boolean;
  /** A holder has called a child in another app or shard. */
  hasGuests: boolean;
  /** The number of runs that have the recency, also as a former child. */
  holders: number;
}

type Origin = Pick<taskd.Caller, 'originRun' | 'originMs'>;

type Conflict = { code: 'superseded' | 'supersededByRival'; key: string } | { code: 'supersededAbove' };

/** Changing it changes what old records mean. */
const formerChildrenMax = 10_000;
const noRecencies: readonly Recency[] = [];
const partsOf = (scope: string): [appId: number, processor: string, key: string] => JSON.parse(scope);

export class Recencies {
  readonly #state: RecencyState;
  readonly #byRow = new Map<number, readonly Recency[]>();
  /** By kind and scope. Has at least the recencies that aren't lost, and those of unfinished runs. */
  readonly #listed: Record<taskd.RecencyKind, Map<string, Set<Recency>>> = {
    [RECENCY_DEBOUNCE]: new Map(),
    [RECENCY_CANCEL_PREVIOUS]: new Map(),
    [RECENCY_RIVAL]: new Map(),
  };
  /** The unhashed scope of a set in `#listed`. It is never saved, but known whenever an unfinished submission has it. */
  readonly #plainScopes = new WeakMap<Set<Recency>, string>();
  /** By the scopes of their recencies. Has at least the rows of all strays. */
  readonly #strays = new SetMap<string, number>();
  /** The own recencies of children that have been dead letters, by `originRun`, oldest first. */
  readonly #formerChildren = new Map<number, { readonly originMs: number; readonly recency: Recency }>();

  constructor(state: RecencyState) {
    this.#state = state;
  }

  /** Returns the reason if the run, its parent or one of its callers is superseded. */
  conflict(row: number): Conflict | undefined {
    const recency = this.#of(row).find((each) => this.#isSuperseded(each));
    if (recency === undefined) return undefined;
    const { runs, debounces } = this.#state;
    const key = recency.kind === RECENCY_DEBOUNCE ? debounces.keyOf(row) : runs.policyOf(row)?.key;
    if (key === undefined || recency.run !== runs.id.get(row)) return { code: 'supersededAbove' };
    return { code: recency.kind === RECENCY_DEBOUNCE ? 'superseded' : 'supersededByRival', key };
  }

  /** True if the run is superseded in its own key. */
  isSuperseded(row: number): boolean {
    return this.#of(row).some((recency) => recency.run === this.#state.runs.id.get(row) && this.#isSuperseded(recency));
  }

  /** Returns the id of the child of the call with this origin, if that has been a dead letter, and is superseded. */
  supersededChild({ originRun, originMs }: Origin): number | undefined {
    const former = this.#formerChildren.get(originRun);
    return former?.originMs === originMs && this.#isSuperseded(former.recency) ? former.recency.run : undefined;
  }

  /** Call this before a dead letter loses its recencies. */
  keepForCaller(dead: number): void {
    const { runs, relations, rules } = this.#state;
    const caller = relations.callers.get(dead);
    if (caller === undefined || rules < replayRulesOutcomes || runs.hasTrait(dead, Trait.PART)) return;
    const own = this.#of(dead).find(({ run }) => run === runs.id.get(dead));
    if (own !== undefined) this.#keepFor(caller, own);
  }

  #keepFor({ originRun, originMs }: Origin, recency: Recency): void {
    recency.holders++;
    this.#dropFormerChild(originRun);
    this.#formerChildren.set(originRun, { originMs, recency });
    if (this.#formerChildren.size > formerChildrenMax) this.#dropFormerChild(this.#formerChildren.keys().next().value!);
  }

  #dropFormerChild(originRun: number): void {
    const recency = this.#formerChildren.get(originRun)?.recency;
    this.#formerChildren.delete(originRun);
    if (recency !== undefined && --recency.holders === 0) this.#unlist(recency);
  }

  get #isEmpty(): boolean {
    return this.#byRow.size + this.#formerChildren.size === 0;
  }

  /** Call this when a submitted run has cancelled its rivals. It may end before those that are still stopping. */
  submitted(row: number): void {
    this.#noteScopes(row);
    if (!this.#cancelsPrevious(row) || !this.#hasRivals) return;
    for (const rival of this.#rivals(this.#state.lines.rivalScope(row)!)) this.#ensure(rival);
  }

  /** Call this when a waiting run has got its key. */
  rekeyed(row: number): void {
    this.#noteScopes(row);
  }

  /**
   * The ids of the strays whose work the debounced or 'cancel-previous' run in `row` replaces, in ascending order. Each
   * comes with the id of the run that it belongs to.
   */
  straysBefore(row: number): [stray: number, submitted: number][] {
    if (this.#strays.size === 0) return [];
    const { runs, debounces, lines } = this.#state;
    const debounced = debounces.of(row)?.scope;
    const plainScope = debounced ?? (this.#cancelsPrevious(row) ? lines.rivalScope(row) : undefined);
    if (plainScope === undefined) return [];
    const scope = keyHash(plainScope);
    const isReplaced = (recency: Recency): boolean =>
      recency.scope === scope &&
      (recency.kind === RECENCY_DEBOUNCE) === (debounced !== undefined) &&
      this.#isNewer(row, recency);
    const found: [number, number][] = [];
    for (const stray of this.#strays.get(scope)) {
      const recencies = this.#of(stray).filter((recency) => this.#isStray(stray, recency));
      if (recencies.length === 0) this.#strays.delete(scope, stray);
      const older = recencies.filter(isReplaced).map(({ run }) => run);
      if (older.length > 0) found.push([runs.id.get(stray), Math.min(...older)]);
    }
    return found.sort(([a], [b]) => a - b);
  }

  /** Gives a new part, child or replay in `row` the recencies of the run in the row `from`. */
  share(from: number, row: number): void {
    if (!this.#hasRivals) return;
    this.#ensure(from);
    const recencies = this.#of(from);
    for (const recency of recencies) this.#hold(row, recency);
    // One list for all parts of a map.
    if (this.#byRow.get(row)?.length === recencies.length) this.#byRow.set(row, recencies);
  }

  /** Call this when the run has called a child in another app or shard. */
  calledGuest(row: number): void {
    if (!this.#hasRivals) return;
    this.#ensure(row);
    for (const recency of this.#of(row)) recency.hasGuests = true;
  }

  /** Call this after `share`. The replay in `row` takes the place of the run in the row `former`. */
  replayed(former: number, row: number): void {
    const { id } = this.#state.runs;
    this.keepForCaller(former);
    for (const recency of this.#of(row)) if (recency.run === id.get(former)) recency.run = id.get(row);
    this.#noteStray(row);
    this.#retire(former);
  }

  /** Call this when a run has ended, and still has its debounce key. */
  ended(row: number): void {
    const { runs, relations, debounces } = this.#state;
    const isDead = runs.isDeadLetter(row);
    if (isDead) this.#ensure(row);
    if (this.#isEmpty) return;
    if (isDead) this.#noteStray(row);
    if (isDead || runs.state.get(row) === RunState.SUCCEEDED) {
      this.#supersede(RECENCY_DEBOUNCE, debounces.of(row)?.scope, row);
      const scope = this.#listed[RECENCY_CANCEL_PREVIOUS].size > 0 ? this.#state.lines.rivalScope(row) : undefined;
      this.#supersede(RECENCY_CANCEL_PREVIOUS, scope, row);
      if (this.#cancelsPrevious(row)) this.#supersede(RECENCY_RIVAL, scope, row);
    }
    if (!isDead && !relations.mayRepeat(runs, row)) this.#retire(row);
  }

  /** Call this when a run stops being a dead letter. A purged child keeps its recencies: see `Calls.earlierChild`. */
  unlisted(row: number): void {
    if (this.#state.relations.callers.has(row)) this.keepForCaller(row);
    else this.#retire(row);
  }

  /** For a run that can't be replayed any more. */
  #retire(row: number): void {
    if (!this.#of(row).some(({ hasGuests }) => hasGuests)) this.release(row);
  }

  release(row: number): void {
    if (this.#byRow.size === 0) return;
    for (const recency of this.#of(row)) {
      this.#strays.delete(recency.scope, row);
      if (--recency.holders === 0) this.#unlist(recency);
    }
    this.#byRow.delete(row);
  }

  /** Call this when the shard gets `replayRulesTogether`, with the rows of all runs by ascending id. */
  rulesChanged(rows: Uint32Array): Sliced {
    const { runs, relations } = this.#state;
    const isKept = (row: number): boolean => row !== 0 && (runs.isLive(row) || runs.isDeadLetter(row));
    return eachOf(rows, (row) => {
      if (!isKept(row)) return;
      const caller = relations.callers.get(row);
      const above = relations.parts.get(row)?.group.parent ?? (caller?.shard == null ? caller?.run : undefined);
      if (above !== undefined && isKept(runs.find(above))) this.share(runs.find(above), row);
      if (runs.isDeadLetter(row)) this.ended(row);
      else if (this.#cancelsPrevious(row) || runs.isCancelled(row)) this.#ensure(row);
      this.#noteStray(row);
    });
  }

  /** Earlier rules have only the recencies of debounced dead letters, and save them as `SavedDebounce.is_last_dead`. */
  get #hasRivals(): boolean {
    return this.#state.rules >= replayRulesTogether;
  }

  isLastDead(row: number): boolean {
    return !this.#hasRivals && this.#of(row)[0]?.isLost === false;
  }

  restoreLastDead(row: number, isLastDead: boolean): void {
    if (this.#hasRivals || !this.#state.runs.isDeadLetter(row)) return;
    this.#ensure(row);
    this.#of(row)[0]!.isLost = !isLastDead;
  }

  *saved(): Generator<taskd.SavedRecency.$Properties | undefined> {
    if (!this.#hasRivals || this.#isEmpty) return;
    const holders = new Map<Recency, number[]>();
    const origins = new Map<Recency, Origin>();
    for (const [originRun, { originMs, recency }] of this.#formerChildren) {
      holders.set(recency, []);
      origins.set(recency, { originRun, originMs });
    }
    const rows = yield* this.#state.runs.sortedById((visit) => eachOf(this.#byRow.keys(), visit));
    yield* eachOf(rows, (row) => {
      for (const recency of this.#of(row)) {
        if (!holders.has(recency)) holders.set(recency, []);
        holders.get(recency)!.push(this.#state.runs.id.get(row));
      }
    });
    for (const [recency, ids] of holders) yield { ...recency, ...origins.get(recency), holders: ids };
  }

  restore({ kind, scope, run, isLost, hasGuests, holders, originRun, originMs }: taskd.SavedRecency): void {
    const recency = this.#list({ kind, scope, run, isLost, hasGuests, holders: 0 });
    if (originMs !== 0) this.#keepFor({ originRun, originMs }, recency);
    for (const id of holders) {
      const row = this.#state.runs.find(id);
      this.#hold(row, recency);
      this.#noteStray(row);
    }
  }

  #noteStray(row: number): void {
    if (!this.#hasRivals) return;
    for (const recency of this.#of(row)) if (this.#isStray(row, recency)) this.#strays.add(recency.scope, row);
  }

  /** A run that has died while it compensated is no stray: its children undo its work, and must finish that. */
  #isStray(row: number, recency: Recency): boolean {
    const { runs, journals } = this.#state;
    if (runs.isLive(row)) return runs.hasFlag(row, Flag.IS_REPLAY) && recency.run !== runs.id.get(row);
    if (!runs.isDeadLetter(row) || runs.compensates(row)) return false;
    for (const { kind } of journals.of(row)?.waits?.values() ?? []) if (kind === StepKind.STEP_KIND_CALL) return true;
    return false;
  }

  *loaded(): Sliced {
    const { runs } = this.#state;
    if (this.#isEmpty) return;
    yield* runs.eachRow((row) => {
      if (runs.isLive(row)) this.#noteScopes(row);
    });
  }

  #noteScopes(row: number): void {
    const { debounces, lines } = this.#state;
    this.#noteScope(RECENCY_DEBOUNCE, debounces.of(row)?.scope);
    if (this.#listed[RECENCY_CANCEL_PREVIOUS].size > 0) this.#noteScope(RECENCY_CANCEL_PREVIOUS, lines.rivalScope(row));
  }

  #noteScope(kind: taskd.RecencyKind, plainScope: string | undefined): void {
    const recencies = this.#listedFor(kind, plainScope);
    if (recencies !== undefined) this.#plainScopes.set(recencies, flatText(plainScope!));
  }

  #listedFor(kind: taskd.RecencyKind, plainScope: string | undefined): Set<Recency> | undefined {
    const byScope = this.#listed[kind];
    return plainScope === undefined || byScope.size === 0 ? undefined : byScope.get(keyHash(plainScope));
  }

  #of(row: number): readonly Recency[] {
    return this.#byRow.get(row) ?? noRecencies;
  }

  #cancelsPrevious(row: number): boolean {
    return this.#state.runs.policyOf(row)?.overlap === Overlap.OVERLAP_CANCEL_PREVIOUS;
  }

  *#rivals(scope: string): Generator<number> {
    const { runs, queues, lines } = this.#state;
    const [appId, processor, key] = partsOf(scope);
    for (const row of lines.rivals(queues.app(appId), processor, key)) if (runs.isLive(row)) yield row;
  }

  #isSuperseded(recency: Recency): boolean {
    const { runs, debounces } = this.#state;
    const { kind, scope } = recency;
    const supersedes = (row: number): boolean => row !== 0 && runs.isLive(row) && this.#isNewer(row, recency);
    if (recency.isLost) return true;
    if (kind === RECENCY_RIVAL) {
      return [...(this.#listed[RECENCY_CANCEL_PREVIOUS].get(scope) ?? [])].some(({ run }) =>
        supersedes(runs.find(run)),
      );
    }
    const plainScope = this.#plainScopes.get(this.#listed[kind].get(scope)!);
    if (plainScope === undefined) return false;
    if (kind === RECENCY_DEBOUNCE) return supersedes(debounces.newest(plainScope));
    for (const row of this.#rivals(plainScope)) if (supersedes(row)) return true;
    return false;
  }

  #isNewer(row: number, recency: Recency): boolean {
    const { runs } = this.#state;
    return runs.id.get(row) > recency.run && !runs.hasFlag(row, Flag.IS_REPLAY) && !this.#of(row).includes(recency);
  }

  /** Marks the recencies that are older than the ended run in `row`. */
  #supersede(kind: taskd.RecencyKind, scope: string | undefined, row: number): void {
    const { runs } = this.#state;
    for (const recency of this.#listedFor(kind, scope) ?? noRecencies) {
      if (!this.#isNewer(row, recency)) continue;
      recency.isLost = true;
      const older = runs.find(recency.run);
      if (older === 0 || !runs.isLive(older)) this.#unlist(recency);
    }
  }

  /** Gives the run the recencies for its own keys, unless it has them. */
  #ensure(row: number): void {
    const { debounces, lines } = this.#state;
    this.#add(RECENCY_DEBOUNCE, debounces.of(row)?.scope, row);
    if (!this.#hasRivals) return;
    this.#add(this.#cancelsPrevious(row) ? RECENCY_CANCEL_PREVIOUS : RECENCY_RIVAL, lines.rivalScope(row), row);
  }

  #add(kind: taskd.RecencyKind, scope: string | undefined, row: number): void {
    const run = this.#state.runs.id.get(row);
    if (scope === undefined || this.#of(row).some((recency) => recency.run === run && recency.kind === kind)) return;
    this.#hold(
      row,
      this.#list({ kind, scope: flatText(keyHash(scope)), run, isLost: false, hasGuests: false, holders: 0 }),
    );
    if (kind !== RECENCY_RIVAL) this.#noteScope(kind, scope);
  }

  #hold(row: number, recency: Recency): void {
    recency.holders++;
    // Sorted, so that `conflict` gives the same reason after a checkpoint.
    const recencies = this.#of(row).concat(recency);
    recencies.sort((a, b) => a.kind - b.kind || Number(a.scope > b.scope) - Number(a.scope < b.scope) || b.run - a.run);
    this.#byRow.set(row, recencies);
  }

  #list(recency: Recency): Recency {
    const byScope = this.#listed[recency.kind];
    byScope.set(recency.scope, (byScope.get(recency.scope) ?? new Set<Recency>()).add(recency));
    return recency;
  }

  #unlist(recency: Recency): void {
    const byScope = this.#listed[recency.kind];
    const recencies = byScope.get(recency.scope);
    if (recencies?.delete(recency) && recencies.size === 0) byScope.delete(recency.scope);
  }
}
