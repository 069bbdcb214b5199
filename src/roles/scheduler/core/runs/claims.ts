/**
 * Decides which runs must not be replayed, because their work would overwrite that of a newer submission.
 *
 * A newer run *supersedes* an older one if they have the same debounce key, or if they are rivals (see run-lines.ts) and
 * either has 'cancel-previous'. It does so while it is unfinished, and for good when it succeeds or dies. A replay is no
 * newer submission, so it supersedes nothing.
 *
 * Replay can't look for newer runs that have ended, because schedulers differ in which of them they remember. So a
 * submission has a *claim* to be the newest of its key, and the end of a newer run marks that claim. All runs that do the
 * submission's work share the claim: its replays, its parts, and its descendants in the same app.
 *
 * Some of that work is out of the reach of a cancel of the submitted run: the children of a dead letter, and a part or
 * child that was replayed alone. Such dead letters and replays are *strays*, and a newer submission stops their work.
 *
 * A descendant in another app can't share a claim, because replay sees one shard. So its callers keep theirs for as long
 * as their shard remembers them, and a client asks about them before it replays that descendant.
 *
 * Most runs need no claim. A run gets its own when it dies, gets a part or a child, or meets 'cancel-previous'.
 */

import { flatText } from '../../../../base/flat-text.js';
import { replayRulesTogether } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { ReadyQueues } from '../dispatch/ready-queue.js';
import { keyHash } from '../erasure/key-hash.js';
import type { Journals } from '../steps/journal.js';
import { SetMap } from '../steps/set-map.js';
import type { Debounces } from './debounces.js';
import type { RunRelations } from './part-group.js';
import type { RunLines } from './run-lines.js';
import { Flag, type RunTable, Trait } from './run-table.js';

const { Overlap, RunState, StepKind } = taskd;
const { CLAIM_DEBOUNCE, CLAIM_CANCEL_PREVIOUS, CLAIM_RIVAL } = taskd.ClaimKind;

/** What `Claims` uses of `ShardState`. */
interface ClaimState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly relations: RunRelations;
  readonly debounces: Debounces;
  readonly lines: RunLines;
  readonly journals: Journals;
  readonly rules: number;
}

interface Claim {
  readonly kind: taskd.ClaimKind;
  /** The hash of a scope as in `Debounced`. A claim can outlast the run with the key, which may expire. */
  readonly scope: string;
  /** The id of the submitted run, or of its latest replay. */
  run: number;
  /** A newer run has succeeded or died. */
  isLost: boolean;
  /** A holder has called a child in another app or shard. */
  hasGuests: boolean;
  /** The number of runs that have the claim. */
  holders: number;
}

type Conflict = { code: 'superseded' | 'supersededByRival'; key: string } | { code: 'supersededAbove' };

const noClaims: readonly Claim[] = [];
const partsOf = (scope: string): [appId: number, processor: string, key: string] => JSON.parse(scope);

export class Claims {
  readonly #state: ClaimState;
  readonly #byRow = new Map<number, readonly Claim[]>();
  /** By kind and scope. Has at least the claims that aren't lost, and those of unfinished runs. */
  readonly #listed: Record<taskd.ClaimKind, Map<string, Set<Claim>>> = {
    [CLAIM_DEBOUNCE]: new Map(),
    [CLAIM_CANCEL_PREVIOUS]: new Map(),
    [CLAIM_RIVAL]: new Map(),
  };
  /** The unhashed scope of a set in `#listed`. It is never saved, but known whenever an unfinished submission has it. */
  readonly #plainScopes = new WeakMap<Set<Claim>, string>();
  /** By the scopes of their claims. Has at least the rows of all strays. */
  readonly #strays = new SetMap<string, number>();

  constructor(state: ClaimState) {
    this.#state = state;
  }

  /** Returns the reason if the run, its parent or one of its callers is superseded. */
  conflict(row: number): Conflict | undefined {
    const claim = this.#of(row).find((each) => this.#isSuperseded(each));
    if (claim === undefined) return undefined;
    const { runs, debounces } = this.#state;
    const key = claim.kind === CLAIM_DEBOUNCE ? debounces.keyOf(row) : runs.policyOf(row)?.key;
    if (key === undefined || claim.run !== runs.id.get(row)) return { code: 'supersededAbove' };
    return { code: claim.kind === CLAIM_DEBOUNCE ? 'superseded' : 'supersededByRival', key };
  }

  /** True if the run is superseded in its own key. */
  isSuperseded(row: number): boolean {
    return this.#of(row).some((claim) => claim.run === this.#state.runs.id.get(row) && this.#isSuperseded(claim));
  }

  /** Call this when a submitted run has cancelled its rivals. It may end before those that are still stopping. */
  submitted(row: number): void {
    this.#noteScopes(row);
    if (!this.#cancelsPrevious(row) || !this.#hasRivals) return;
    for (const rival of this.#rivals(this.#state.lines.rivalScope(row)!)) this.#ensure(rival);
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
    const isReplaced = (claim: Claim): boolean =>
      claim.scope === scope &&
      (claim.kind === CLAIM_DEBOUNCE) === (debounced !== undefined) &&
      this.#isNewer(row, claim);
    const found: [number, number][] = [];
    for (const stray of this.#strays.get(scope)) {
      const claims = this.#of(stray).filter((claim) => this.#isStray(stray, claim));
      if (claims.length === 0) this.#strays.delete(scope, stray);
      const older = claims.filter(isReplaced).map(({ run }) => run);
      if (older.length > 0) found.push([runs.id.get(stray), Math.min(...older)]);
    }
    return found.sort(([a], [b]) => a - b);
  }

  /** Gives a new part, child or replay in `row` the claims of the run in the row `from`. */
  share(from: number, row: number): void {
    if (!this.#hasRivals) return;
    this.#ensure(from);
    const claims = this.#of(from);
    for (const claim of claims) this.#hold(row, claim);
    // One list for all parts of a map.
    if (this.#byRow.get(row)?.length === claims.length) this.#byRow.set(row, claims);
  }

  /** Call this when the run has called a child in another app or shard. */
  calledGuest(row: number): void {
    if (!this.#hasRivals) return;
    this.#ensure(row);
    for (const claim of this.#of(row)) claim.hasGuests = true;
  }

  /** Call this after `share`. The replay in `row` takes the place of the run in the row `former`. */
  replayed(former: number, row: number): void {
    const { id } = this.#state.runs;
    for (const claim of this.#of(row)) if (claim.run === id.get(former)) claim.run = id.get(row);
    this.#noteStray(row);
    this.#retire(former);
  }

  /** Call this when a run has ended, and still has its debounce key. */
  ended(row: number): void {
    const { runs, relations, debounces } = this.#state;
    const isDead = runs.isDeadLetter(row);
    if (isDead) this.#ensure(row);
    if (this.#byRow.size === 0) return;
    if (isDead) this.#noteStray(row);
    if (isDead || runs.state.get(row) === RunState.SUCCEEDED) {
      this.#supersede(CLAIM_DEBOUNCE, debounces.of(row)?.scope, row);
      const scope = this.#listed[CLAIM_CANCEL_PREVIOUS].size > 0 ? this.#state.lines.rivalScope(row) : undefined;
      this.#supersede(CLAIM_CANCEL_PREVIOUS, scope, row);
      if (this.#cancelsPrevious(row)) this.#supersede(CLAIM_RIVAL, scope, row);
    }
    if (!isDead && !relations.mayRepeat(runs, row)) this.#retire(row);
  }

  /** Call this when a run stops being a dead letter. A purged child keeps its claims: see `Calls.earlierChild`. */
  unlisted(row: number): void {
    if (!this.#state.relations.callers.has(row)) this.#retire(row);
  }

  /** For a run that can't be replayed any more. */
  #retire(row: number): void {
    if (!this.#of(row).some(({ hasGuests }) => hasGuests)) this.release(row);
  }

  release(row: number): void {
    if (this.#byRow.size === 0) return;
    for (const claim of this.#of(row)) {
      this.#strays.delete(claim.scope, row);
      if (--claim.holders === 0) this.#unlist(claim);
    }
    this.#byRow.delete(row);
  }

  /** Call this when the shard gets `replayRulesTogether`, with the rows of all runs by ascending id. */
  rulesChanged(rows: Uint32Array): void {
    const { runs, relations } = this.#state;
    const isKept = (row: number): boolean => row !== 0 && (runs.isLive(row) || runs.isDeadLetter(row));
    for (const row of rows.filter(isKept)) {
      const caller = relations.callers.get(row);
      const above = relations.parts.get(row)?.group.parent ?? (caller?.shard == null ? caller?.run : undefined);
      if (above !== undefined && isKept(runs.find(above))) this.share(runs.find(above), row);
      if (runs.isDeadLetter(row)) this.ended(row);
      else if (this.#cancelsPrevious(row) || runs.isCancelled(row)) this.#ensure(row);
      this.#noteStray(row);
    }
  }

  /** Earlier rules have only the claims of debounced dead letters, and save them as `SavedDebounce.is_last_dead`. */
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

  *saved(rows: Uint32Array): Generator<taskd.SavedClaim.$Properties> {
    if (!this.#hasRivals || this.#byRow.size === 0) return;
    const holders = new Map<Claim, number[]>();
    for (const row of rows) {
      for (const claim of this.#of(row)) {
        if (!holders.has(claim)) holders.set(claim, []);
        holders.get(claim)!.push(this.#state.runs.id.get(row));
      }
    }
    for (const [claim, ids] of holders) yield { ...claim, holders: ids };
  }

  restore({ kind, scope, run, isLost, hasGuests, holders }: taskd.SavedClaim): void {
    const claim = this.#list({ kind, scope, run, isLost, hasGuests, holders: 0 });
    for (const id of holders) {
      const row = this.#state.runs.find(id);
      this.#hold(row, claim);
      this.#noteStray(row);
    }
  }

  #noteStray(row: number): void {
    if (!this.#hasRivals) return;
    for (const claim of this.#of(row)) if (this.#isStray(row, claim)) this.#strays.add(claim.scope, row);
  }

  /** A run that has died while it compensated is no stray: its children undo its work, and must finish that. */
  #isStray(row: number, claim: Claim): boolean {
    const { runs, journals } = this.#state;
    if (runs.isLive(row)) return runs.hasFlag(row, Flag.IS_REPLAY) && claim.run !== runs.id.get(row);
    if (!runs.isDeadLetter(row) || runs.hasTrait(row, Trait.COMPENSATES)) return false;
    for (const { kind } of journals.of(row)?.waits?.values() ?? []) if (kind === StepKind.STEP_KIND_CALL) return true;
    return false;
  }

  loaded(): void {
    const { runs } = this.#state;
    if (this.#byRow.size === 0) return;
    runs.each((row) => {
      if (runs.isLive(row)) this.#noteScopes(row);
    });
  }

  #noteScopes(row: number): void {
    const { debounces, lines } = this.#state;
    this.#noteScope(CLAIM_DEBOUNCE, debounces.of(row)?.scope);
    if (this.#listed[CLAIM_CANCEL_PREVIOUS].size > 0) this.#noteScope(CLAIM_CANCEL_PREVIOUS, lines.rivalScope(row));
  }

  #noteScope(kind: taskd.ClaimKind, plainScope: string | undefined): void {
    const claims = this.#listedFor(kind, plainScope);
    if (claims !== undefined) this.#plainScopes.set(claims, flatText(plainScope!));
  }

  #listedFor(kind: taskd.ClaimKind, plainScope: string | undefined): Set<Claim> | undefined {
    const byScope = this.#listed[kind];
    return plainScope === undefined || byScope.size === 0 ? undefined : byScope.get(keyHash(plainScope));
  }

  #of(row: number): readonly Claim[] {
    return this.#byRow.get(row) ?? noClaims;
  }

  #cancelsPrevious(row: number): boolean {
    return this.#state.runs.policyOf(row)?.overlap === Overlap.OVERLAP_CANCEL_PREVIOUS;
  }

  *#rivals(scope: string): Generator<number> {
    const { runs, queues, lines } = this.#state;
    const [appId, processor, key] = partsOf(scope);
    for (const row of lines.rivals(queues.app(appId), processor, key)) if (runs.isLive(row)) yield row;
  }

  #isSuperseded(claim: Claim): boolean {
    const { runs, debounces } = this.#state;
    const { kind, scope } = claim;
    const supersedes = (row: number): boolean => row !== 0 && runs.isLive(row) && this.#isNewer(row, claim);
    if (claim.isLost) return true;
    if (kind === CLAIM_RIVAL) {
      return [...(this.#listed[CLAIM_CANCEL_PREVIOUS].get(scope) ?? [])].some(({ run }) => supersedes(runs.find(run)));
    }
    const plainScope = this.#plainScopes.get(this.#listed[kind].get(scope)!);
    if (plainScope === undefined) return false;
    if (kind === CLAIM_DEBOUNCE) return supersedes(debounces.newest(plainScope));
    for (const row of this.#rivals(plainScope)) if (supersedes(row)) return true;
    return false;
  }

  #isNewer(row: number, claim: Claim): boolean {
    const { runs } = this.#state;
    return runs.id.get(row) > claim.run && !runs.hasFlag(row, Flag.IS_REPLAY) && !this.#of(row).includes(claim);
  }

  /** Marks the claims that are older than the ended run in `row`. */
  #supersede(kind: taskd.ClaimKind, scope: string | undefined, row: number): void {
    const { runs } = this.#state;
    for (const claim of this.#listedFor(kind, scope) ?? noClaims) {
      if (!this.#isNewer(row, claim)) continue;
      claim.isLost = true;
      const older = runs.find(claim.run);
      if (older === 0 || !runs.isLive(older)) this.#unlist(claim);
    }
  }

  /** Gives the run the claims for its own keys, unless it has them. */
  #ensure(row: number): void {
    const { debounces, lines } = this.#state;
    this.#add(CLAIM_DEBOUNCE, debounces.of(row)?.scope, row);
    if (!this.#hasRivals) return;
    this.#add(this.#cancelsPrevious(row) ? CLAIM_CANCEL_PREVIOUS : CLAIM_RIVAL, lines.rivalScope(row), row);
  }

  #add(kind: taskd.ClaimKind, scope: string | undefined, row: number): void {
    const run = this.#state.runs.id.get(row);
    if (scope === undefined || this.#of(row).some((claim) => claim.run === run && claim.kind === kind)) return;
    this.#hold(
      row,
      this.#list({ kind, scope: flatText(keyHash(scope)), run, isLost: false, hasGuests: false, holders: 0 }),
    );
    if (kind !== CLAIM_RIVAL) this.#noteScope(kind, scope);
  }

  #hold(row: number, claim: Claim): void {
    claim.holders++;
    // Sorted, so that `conflict` gives the same reason after a checkpoint.
    const claims = this.#of(row).concat(claim);
    claims.sort((a, b) => a.kind - b.kind || Number(a.scope > b.scope) - Number(a.scope < b.scope) || b.run - a.run);
    this.#byRow.set(row, claims);
  }

  #list(claim: Claim): Claim {
    const byScope = this.#listed[claim.kind];
    byScope.set(claim.scope, (byScope.get(claim.scope) ?? new Set<Claim>()).add(claim));
    return claim;
  }

  #unlist(claim: Claim): void {
    const byScope = this.#listed[claim.kind];
    const claims = byScope.get(claim.scope);
    if (claims?.delete(claim) && claims.size === 0) byScope.delete(claim.scope);
  }
}
