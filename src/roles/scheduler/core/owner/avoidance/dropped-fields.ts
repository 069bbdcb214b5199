/**
 * Keeps a run from the workers whose schemas would drop one of its fields: see `DroppedField` in scheduler-records.proto. One
 * worker speaks for all that have its declaration. The run waits for others until it restarts, or its task has another keeper
 * (see kept-schemas.ts). None of this is in the log, so a new owner finds it out again.
 */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import type { Session, SessionFilter } from '../sessions/session.js';

const shownLengthMax = 256;

type Keeper = Offered<taskd.TaskDeclaration>;

/** What the runs share that the same declarations have passed on. */
interface Group {
  readonly keeper: Keeper;
  readonly hashes: readonly string[];
  readonly takes: SessionFilter;
}

interface Passed {
  readonly group: Group;
  readonly argumentsAt: number;
  readonly field: string;
  readonly signal: string | undefined;
}

export interface KeeperSource {
  of(appId: number, name: string): Keeper | undefined;
}

export class DroppedFields {
  readonly #state: Tables<'runs' | 'queues'>;
  readonly #keepers: KeeperSource;
  readonly #byRow = new Map<number, Passed>();
  readonly #groups = new WeakMap<Keeper, Map<string, Group>>();

  constructor(state: Tables<'runs' | 'queues'>, keepers: KeeperSource) {
    this.#state = state;
    this.#keepers = keepers;
  }

  reported(row: number, session: Session, dropped: taskd.DroppedField.$Properties): void {
    const { app, processor } = this.#state.queues.of(row);
    const keeper = this.#keepers.of(app.id, processor);
    // The worker has been sent the present keeper since.
    if (keeper === undefined || keeper.hash !== dropped.hash) return;
    const hashOf = ({ info }: Session): string => info.tasks?.get(processor)?.hash ?? '';
    const hashes = [...new Set(this.#of(row)?.group.hashes).add(hashOf(session))].sort();
    const groups = this.#groups.get(keeper) ?? new Map<string, Group>();
    const takes: SessionFilter = (each) => !hashes.includes(hashOf(each));
    const group = groups.get(hashes.join()) ?? { keeper, hashes, takes };
    this.#groups.set(keeper, groups.set(hashes.join(), group));
    this.#byRow.set(row, {
      group,
      argumentsAt: this.#state.runs.argumentsAt(row),
      field: dropped.field?.slice(0, shownLengthMax) ?? '',
      signal: dropped.signal?.slice(0, shownLengthMax) || undefined,
    });
  }

  /** Call this when the run has ended. */
  forget(row: number): void {
    if (this.#byRow.size > 0) this.#byRow.delete(row);
  }

  /** The workers that may get the run. Undefined if all may. */
  takersOf(row: number): SessionFilter | undefined {
    return this.#of(row)?.group.takes;
  }

  /** For a run that has takers. */
  waitReason(row: number): OwnReason {
    const { field, signal } = this.#of(row)!;
    return { code: 'droppedField', field, signal };
  }

  #of(row: number): Passed | undefined {
    const passed = this.#byRow.size === 0 ? undefined : this.#byRow.get(row);
    if (passed === undefined) return undefined;
    const { runs, queues } = this.#state;
    const { app, processor } = queues.of(row);
    if (passed.argumentsAt === runs.argumentsAt(row) && passed.group.keeper === this.#keepers.of(app.id, processor))
      return passed;
    this.#byRow.delete(row);
    return undefined;
  }
}
