import type { Runtime } from '../../../runtime/runtime.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { Assignor } from './assign/assignor.js';
import type { Group } from './core/group.js';
import { targetChanged } from './core/group-record.js';
import type { Member } from './core/member.js';
import { planTarget, type TopicLookup } from './core/target-plan.js';
import type { Preference } from './own-scheduler.js';

/** What the planner needs from the group coordinator. */
export interface PlannerHost {
  /** Appends the record to the coordinator's log. Resolves when the record has been read back from there. */
  write(record: NewRecord): Promise<unknown>;
  /** Returns the load that `owner` has reported for the partition with this `key`, or 0 if there is no report. */
  loadOf(key: number, owner: Member | undefined): number;
  preferenceOf(group: Group): Preference | undefined;
  /** True if the group still exists and the coordinator is active. */
  isCurrent(group: Group): boolean;
}

/**
 * Rebalances a group when its members or topics change. A *plan* gives each partition a *target*, the member that
 * should own it. Plans are made at the end of an event-loop turn. If the group changes while a plan is being written,
 * one later plan covers all these changes. So a hundred members that join at the same time need only a few plans.
 */
export class TargetPlanner {
  readonly #runtime: Runtime;
  readonly #assignors: ReadonlyMap<string, Assignor>;
  readonly #lookup: TopicLookup;
  readonly #host: PlannerHost;
  readonly #due = new Set<Group>();
  readonly #writing = new Set<Group>();
  /** Each group's `epoch` at the time of its last plan. The epoch changes when the members or their topics do. */
  readonly #planned = new WeakMap<Group, number>();
  #isScheduled = false;
  /** Number of plans that changed a target, for metrics. */
  rebalancesTotal = 0;
  /** Number of partitions that these plans moved, for metrics. */
  movesTotal = 0;

  constructor(
    runtime: Runtime,
    assignors: ReadonlyMap<string, Assignor>,
    topics: { readonly named: TopicLookup },
    host: PlannerHost,
  ) {
    this.#runtime = runtime;
    this.#assignors = assignors;
    this.#lookup = (name) => topics.named(name);
    this.#host = host;
  }

  /** Call this after records of the group were replayed. Schedules a plan if members or their topics have changed. */
  replayed(group: Group): void {
    if (this.#planned.get(group) !== group.epoch) this.changed(group);
  }

  /** Schedules a new plan. Must be called for changes that `replayed()` cannot detect, such as new partitions. */
  changed(group: Group): void {
    this.#due.add(group);
    this.planSoon();
  }

  /** Makes the plans that are due, at the end of this turn. */
  planSoon(): void {
    if (this.#isScheduled || this.#due.size === 0) return;
    this.#isScheduled = true;
    this.#runtime.clock.defer(() => {
      this.#isScheduled = false;
      for (const group of this.#due) if (!this.#writing.has(group)) this.#plan(group);
    });
  }

  #plan(group: Group): void {
    this.#due.delete(group);
    if (!this.#host.isCurrent(group)) return;
    const moves = this.#moves(group);
    this.#planned.set(group, group.epoch);
    if (moves.length === 0) return;
    this.rebalancesTotal++;
    for (const { partitions } of moves) for (const each of partitions ?? []) this.movesTotal += each.partitions!.length;
    this.#writing.add(group);
    this.#host.write(targetChanged({ group: group.name, moves })).then(
      () => {
        this.#writing.delete(group);
        // Replay skips a move to a member that was replaced meanwhile, and a replacement leaves the epoch unchanged.
        if (moves.some(({ memberId }) => memberId && !group.members.has(memberId))) this.#due.add(group);
        this.planSoon();
      },
      () => {
        // The coordinator's next tick calls `planSoon`, which tries again.
        this.#writing.delete(group);
        if (this.#host.isCurrent(group)) this.#due.add(group);
      },
    );
  }

  #moves(group: Group): ReturnType<typeof planTarget> {
    const assignor = this.#assignors.get(group.assignor);
    const { logger } = this.#runtime;
    const fields = { group: group.name, assignor: group.assignor };
    if (assignor === undefined) {
      if (group.members.size > 0) logger.error(fields, 'this broker has no such assignor; the group is not rebalanced');
      return [];
    }
    try {
      const loadOf = (key: number): number => this.#host.loadOf(key, group.ownerOf(key));
      return planTarget(group, assignor, this.#lookup, loadOf, this.#host.preferenceOf(group));
    } catch (error) {
      logger.error({ ...fields, error }, 'an assignor failed; the group is not rebalanced');
      return [];
    }
  }
}
