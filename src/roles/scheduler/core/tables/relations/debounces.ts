/**
 * The debounce keys of a shard. A key belongs to one processor of one app, and has at most two unfinished runs: one that
 * has had a lease, and its *successor*, which starts only after that run has ended.
 *
 * A submission with the key is an *update* of the key's newest run if that run is *open*: no worker can have begun it.
 * Otherwise it creates a run. Only the order of the log decides this. A dispatch takes the arguments when its RunLeased
 * is replayed, so it includes an update that the owner hadn't seen when it decided on the lease.
 *
 * A successor *replaces* a run that only waits for a retry and has no stored steps: that run is cancelled, because its
 * arguments are outdated. A run with steps must finish, or its work would stay half done. Failed tries don't count.
 *
 * recencies.ts decides which dead letters of a key can be replayed.
 */

import { flatText } from '../../../../../base/flat-text.js';
import { LargeMap } from '../../../../../base/large-map.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Journals } from '../journals/journals.js';
import { Duplicates } from '../log/duplicates.js';
import type { RunTable } from '../runs/run-table.js';

/** An unfinished run or a dead letter that has a debounce key. */
export interface Debounced {
  /** The app's id, the processor and the key, as JSON. */
  readonly scope: string;
  /** The append time of the run's last submission. */
  sinceMs: number;
  /** What was left of `Debounce.max_delay_ms` at that time. Infinite if there is no maximum. */
  leftMs: number;
}

export const scopeOf = (appId: number, processor: string, key: string): string =>
  JSON.stringify([appId, processor, key]);

/** What `Debounces` uses of `Recencies`, for `SavedDebounce.is_last_dead`. */
interface DeadRecencies {
  isLastDead(row: number): boolean;
  restoreLastDead(row: number, isLastDead: boolean): void;
}

export class Debounces {
  readonly #recencies: DeadRecencies;
  readonly #runs: RunTable;
  readonly #journals: Journals;
  readonly #byRow = new LargeMap<number, Debounced>();
  /** The rows of each key's unfinished runs, oldest first. */
  readonly #lines = new LargeMap<string, number[]>();
  /** Maps the offsets of recent updates to their runs. */
  readonly updates: Duplicates = new Duplicates();

  constructor(runs: RunTable, journals: Journals, recencies: DeadRecencies) {
    this.#recencies = recencies;
    this.#runs = runs;
    this.#journals = journals;
  }

  get size(): number {
    return this.#byRow.size;
  }

  of(row: number): Debounced | undefined {
    return this.#byRow.size === 0 ? undefined : this.#byRow.get(row);
  }

  /** The run's key. Undefined if it has none. */
  keyOf(row: number): string | undefined {
    const scope = this.of(row)?.scope;
    return scope && (JSON.parse(scope) as string[])[2];
  }

  /** Returns the row of the key's newest unfinished run, or 0. */
  newest(scope: string): number {
    return this.#lines.get(scope)?.at(-1) ?? 0;
  }

  /** A run is open again after its first lease was returned unstarted. */
  isOpen(row: number): boolean {
    const runs = this.#runs;
    if (!runs.isWaiting(row) || runs.lease.get(row) >= 0) return false;
    const tries = runs.attempts.get(row) + runs.lost.get(row) + runs.stops.get(row);
    if (this.#journals.facts.restarts(row) > 0) return false;
    return tries === 0 && !this.#journals.hasEntries(row) && !this.#journals.isResumed(row);
  }

  /** Returns the row of the run that must end before this one starts, or 0. */
  predecessor(row: number): number {
    const scope = this.of(row)?.scope;
    const first = scope === undefined ? undefined : this.#lines.get(scope)?.[0];
    // Only a repair of the log can leave a successor that isn't open.
    return first === undefined || first === row || !this.isOpen(row) ? 0 : first;
  }

  /** Returns the row of the run that a successor replaces, among the runs with the key of `row`, or 0. */
  outdated(row: number): number {
    const scope = this.of(row)?.scope;
    const line = scope === undefined ? undefined : this.#lines.get(scope);
    if (line === undefined || line.length < 2) return 0;
    const runs = this.#runs;
    const first = line[0]!;
    if (this.#journals.isSuspended(first)) {
      return this.#journals.of(first)!.hasOnlyFailedTries && !runs.isCancelled(first) ? first : 0;
    }
    const awaitsRetry = runs.isWaiting(first) && runs.attempts.get(first) + runs.lost.get(first) > 0;
    return awaitsRetry && !this.#journals.hasEntries(first) && !this.#journals.isResumed(first) ? first : 0;
  }

  /** Add the runs of a key in the order of their ids. */
  add(row: number, { scope, sinceMs, leftMs }: Debounced): void {
    const flat = flatText(scope);
    this.#byRow.set(row, { scope: flat, sinceMs, leftMs });
    // Unlike a spread or `push`, this reserves no room for further rows.
    if (this.#runs.isLive(row)) this.#lines.set(flat, this.#lines.get(flat)?.concat(row) ?? [row]);
  }

  /** Call this when a run has ended. Returns the row of the successor that has waited for it, or 0. */
  ended(row: number): number {
    const scope = this.of(row)?.scope;
    if (scope === undefined) return 0;
    if (!this.#runs.isDeadLetter(row)) this.forget(row);
    const line = this.#lines.get(scope)!;
    const at = line.indexOf(row);
    line.splice(at, 1);
    if (line.length === 0) this.#lines.delete(scope);
    return at === 0 && line.length > 0 && this.isOpen(line[0]!) ? line[0]! : 0;
  }

  /** Yields the second run of each line, or 0. */
  *seconds(): Generator<number> {
    for (const line of this.#lines.values()) yield line[1] ?? 0;
  }

  /** Call this when a run stops being a dead letter. */
  forget(row: number): void {
    this.#byRow.delete(row);
  }

  *saved(): Generator<taskd.SavedDebounce.$Properties | undefined> {
    if (this.size === 0) return;
    for (const row of yield* this.#runs.sortedById((visit) => this.#byRow.eachKey(visit))) {
      const { scope, sinceMs, leftMs } = this.#byRow.get(row)!;
      yield {
        run: this.#runs.id.get(row),
        scope,
        sinceMs,
        leftMs: Number.isFinite(leftMs) ? leftMs : null,
        isLastDead: this.#recencies.isLastDead(row),
      };
    }
  }

  restore({ run, scope, sinceMs, leftMs, isLastDead }: taskd.SavedDebounce): void {
    const row = this.#runs.find(run);
    this.add(row, { scope, sinceMs, leftMs: leftMs ?? Number.POSITIVE_INFINITY });
    this.#recencies.restoreLastDead(row, isLastDead);
  }
}
