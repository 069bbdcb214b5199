import { itemsWaitMs } from '../../../../../model/policy-rules.js';
import { levelFor, MemoryLevel } from '../../../../../model/state-growth.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { type FixedState, lackedBits } from '../../derived/fixed-settings.js';
import { joinsOverdue } from '../../derived/stored-stop.js';
import type { PartGroup } from '../../tables/relations/part-group.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Shortage } from '../decisions/shortage.js';
import type { Owner } from '../shared/owner.js';
import { Orphans } from './orphans.js';

const { RecordType } = taskd;
/**
 * No further parent is split while this many parts wait for their runs. Replaying a RunSplit allocates all its parts at
 * once, so a batch of such records could exhaust the memory before anything has measured it.
 */
const unbornMax = 10_000;
/** While memory is low, a parent isn't split while this many runs of its processor are ready: the workers have enough. */
const readyMax = 5_000;

type State = FixedState & Tables<'windDowns' | 'ownership' | 'stopFacts'>;

/** Decides when to split a parent run into parts, when to join the parts, and when to replay the parent. See part-group.ts. */
export class Splitter {
  readonly #state: State;
  readonly #owner: Owner;
  readonly #orphans: Orphans;
  readonly #itemWaits = new WeakMap<PartGroup, { run: number; missing: number; sinceMs: number }>();

  constructor(state: State, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
    this.#orphans = new Orphans(state, owner);
  }

  decide(monoMs: number, shortage: Shortage | undefined): void {
    // Everything but a join creates runs.
    const onlyJoins = shortage?.isDiskLow === true || shortage?.memory?.level === MemoryLevel.FULL;
    let unborn = 0;
    const { runs, queues, relations, ownership } = this.#state;
    const { epoch } = ownership;
    const { decisions } = this.#owner;
    for (const row of relations.undecided) {
      if (decisions.room <= 0) return;
      const group = relations.groups.get(row);
      if (group !== undefined && !group.isCancelled) unborn += group.unborn.size;
      if (decisions.isPending(row)) {
        if (group === undefined) unborn += runs.policyOf(row)?.parts ?? 0;
        continue;
      }
      const run = runs.id.get(row);
      const isDue = runs.hasPlace(row, Place.HELD) && !this.#state.windDowns.held.has(row);
      if (relations.awaitsReplay(runs, row)) {
        if (onlyJoins) continue;
        decisions.addOnRun(row, RecordType.PARENT_REPLAY, taskd.ParentReplay.encode({ epoch, run }).finish());
      } else if (group?.isComplete && (isDue || group.isCancelled)) {
        const hasSummary = runs.policyOf(row)!.summary !== '' || null;
        const isOverdue = joinsOverdue(this.#state, row, group) || null;
        const value = taskd.RunJoined.encode({ epoch, run, parts: group.counts, hasSummary, isOverdue }).finish();
        decisions.addOnRun(row, RecordType.RUN_JOINED, value);
      } else if (isDue && group === undefined && lackedBits(this.#state, row) !== 0) {
        // The parts get their settings from the parent.
        this.#owner.preparations.hold(row);
        relations.undecided.delete(row);
      } else if (isDue && onlyJoins) continue;
      else if (isDue && group === undefined) {
        const isLow = levelFor(shortage?.memory, queues.of(row).app.id) !== MemoryLevel.ENOUGH;
        const hasWork = isLow && queues.of(row).size >= readyMax && !runs.policyOf(row)!.broadcast;
        if (unborn < unbornMax && !hasWork) unborn += this.#split(row, monoMs);
      } else if (isDue && group !== undefined && group.unborn.size > 0 && !group.isCancelled) {
        let left = Math.min(group.unborn.size, decisions.room);
        for (const { index } of group.unborn) {
          const value = taskd.RunPart.encode({ epoch, run, part: index, more: --left > 0 }).finish();
          // Only the last of these records counts as the pending decision on the run.
          if (left > 0) decisions.add(RecordType.RUN_PART, value);
          else decisions.addOnRun(row, RecordType.RUN_PART, value);
          if (left === 0) break;
        }
      } else if (isDue && group?.awaitsOnlyItems) this.#awaitItems(row, group, monoMs);
      else relations.undecided.delete(row);
    }
    this.#orphans.decide(monoMs);
  }

  /** Ends a map whose caller has stopped sending its items. */
  #awaitItems(row: number, group: PartGroup, monoMs: number): void {
    const { runs, ownership } = this.#state;
    const { decisions, timers, activeSinceMs, isCutOff } = this.#owner;
    const { missing, counts: parts } = group;
    const run = runs.id.get(row);
    let wait = this.#itemWaits.get(group);
    if (wait?.missing !== missing || wait.run !== run || isCutOff)
      this.#itemWaits.set(group, (wait = { run, missing, sinceMs: monoMs }));
    const leftMs = Math.max(wait.sinceMs, activeSinceMs) + itemsWaitMs - monoMs;
    if (leftMs > 0) timers.lookAgainIn(leftMs);
    else {
      const value = taskd.RunJoined.encode({ epoch: ownership.epoch, run, parts, missing }).finish();
      decisions.addOnRun(row, RecordType.RUN_JOINED, value);
    }
  }

  /** Returns the number of parts, or 0 if the parent must wait. */
  #split(row: number, monoMs: number): number {
    const { runs, queues, ownership } = this.#state;
    let workers: string[] = [];
    const { broadcast, parts } = runs.policyOf(row)!;
    if (broadcast) {
      if (!this.#owner.router.isSettled(monoMs)) return 0;
      const queue = queues.of(row);
      const connected = this.#owner.router.serving(queue).map(({ info }) => info.workerId);
      workers = [...connected, ...this.#owner.sessions.blocked.idsFor(queue, monoMs)].sort();
      if (workers.length === 0) return 0;
    }
    const message = { epoch: ownership.epoch, run: runs.id.get(row), workers };
    this.#owner.decisions.addOnRun(row, RecordType.RUN_SPLIT, taskd.RunSplit.encode(message).finish());
    return broadcast ? workers.length : parts;
  }
}
