import { taskd } from '../../../../../net/wire/generated/messages.js';
import { routeOf, withRequirements } from '../../tables/apps/route.js';
import type { PartGroup } from '../../tables/relations/part-group.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';

const { RecordType, RunState } = taskd;

/** How long a READY part waits for its worker to come back. */
const workerGoneMs = 30_000;
/** The same for a replayed part, if another worker can take it. The client has already seen the part fail. */
const replayGoneMs = 3_000;
const checkMs = 1_000;

/** The error of a part that ended because `worker` is gone. */
export function orphanError(worker: string): string {
  return `its worker ${worker} has been disconnected for ${workerGoneMs / 1_000} s`;
}

type State = Tables<'runs' | 'queues' | 'relations' | 'ownership'>;

/**
 * Decides what becomes of an *orphan*: a part of a broadcast whose worker is gone. It goes to a *replacement*, a worker
 * that has no part of this broadcast. If there is none, the part becomes a dead letter, or its parent would never end.
 * A replayed part can go to any worker, so that it can also finish after the number of workers was reduced.
 *
 * A part whose worker lacks the processor (see lacks.ts) goes to any worker too, and waits as long as there is none. So does
 * a part whose worker has been paused for as long as an orphan waits. Otherwise the pause would stop the whole job.
 */
export class Orphans {
  readonly #state: State;
  readonly #owner: Owner;
  /** Maps the run id of each orphan to the time when its worker was first found disconnected. */
  #goneSinceMs = new Map<number, number>();
  #checkedMs = 0;

  constructor(state: State, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
  }

  decide(monoMs: number): void {
    if (monoMs - this.#checkedMs < checkMs) return;
    this.#checkedMs = monoMs;
    const { runs, queues, relations, ownership } = this.#state;
    const { router, sessions, decisions, activeSinceMs, isCutOff } = this.#owner;
    const before = this.#goneSinceMs;
    this.#goneSinceMs = new Map();
    /** The workers of each broadcast, including the replacements that were chosen in this call. */
    const taken = new Map<PartGroup, Set<string>>();
    for (const row of relations.pinned) {
      if (runs.state.get(row) !== RunState.READY || decisions.isPending(row)) continue;
      const queue = queues.of(row);
      if (router.isServed(queue) || sessions.blocked.isAwaitedFor(queue, monoMs)) continue;
      if (router.standIns(queue).length > 0) {
        if (!isCutOff) this.#passOn(row, { lacksProcessor: true });
        continue;
      }
      const run = runs.id.get(row);
      const sinceMs = Math.max(before.get(run) ?? monoMs, activeSinceMs);
      this.#goneSinceMs.set(run, sinceMs);
      const isOverdue = monoMs - sinceMs >= workerGoneMs;
      const isReplayed = relations.isPartReplayed(runs, row);
      if (isCutOff || !(isOverdue || (isReplayed && monoMs - sinceMs >= replayGoneMs))) continue;
      if (queue.bars(queue.route!.worker)) {
        this.#passOn(row, { isPaused: true });
        continue;
      }
      const { group, index } = relations.parts.get(row)!;
      const worker = group.workers[index]!;
      const { epoch } = ownership;
      const busy = taken.get(group) ?? new Set(group.workers);
      const able = this.#workersFor(row).map(({ info }) => info.workerId);
      const replacement = able.find((id) => !busy.has(id)) ?? (isReplayed ? able[index % able.length] : '') ?? '';
      if (replacement === '' && !isOverdue) continue;
      taken.set(group, busy.add(replacement));
      const value = taskd.PartOrphaned.encode({ epoch, run, worker, replacement }).finish();
      decisions.addOnRun(row, RecordType.PART_ORPHANED, value);
    }
  }

  /** Moves a part to any other worker. If all of them have lacked the processor, the part is the next probe. */
  #passOn(row: number, cause: { lacksProcessor: true } | { isPaused: true }): void {
    const { runs, queues, relations, ownership } = this.#state;
    const { group, index } = relations.parts.get(row)!;
    const { processor } = queues.of(row);
    const able = this.#workersFor(row);
    const likely = able.filter(({ lacks }) => !lacks?.has(processor));
    const ids = (likely.length > 0 ? likely : able).map(({ info }) => info.workerId);
    if (ids.length === 0) return;
    const value = taskd.PartOrphaned.encode({
      epoch: ownership.epoch,
      run: runs.id.get(row),
      worker: group.workers[index]!,
      replacement: ids[index % ids.length]!,
      ...cause,
    }).finish();
    this.#owner.decisions.addOnRun(row, RecordType.PART_ORPHANED, value);
  }

  /** The connected workers that have the processor and the tags of the part in `row`. */
  #workersFor(row: number): Session[] {
    const { runs, queues } = this.#state;
    const { app, processor, needsArtifacts, route } = queues.of(row);
    const unpinned = withRequirements(routeOf(runs.policyOf(row), ''), route!);
    const queue = queues.internName(app.id, processor, needsArtifacts, unpinned);
    const sessions = this.#owner.router.serving(queues.at(queue));
    queues.release(queue);
    return sessions;
  }
}
