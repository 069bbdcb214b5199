/**
 * Commits a group member's offsets. `commit` starts a *round*, which sends the offsets of all partitions that have
 * advanced. Only one round runs at a time. Calls to `commit` during a round wait for it to end, and are then served
 * together by one further round.
 */
import { ErrorCode, isTaskdError, mayRepeat, TaskdError } from '../../base/errors.js';
import { commitPartitionsMax } from '../../base/limits.js';
import { Deadline, type Limit } from '../../link/deadline.js';
import type { LeaderCaller } from '../../link/group/leader-caller.js';
import { fromErrorInfo } from '../../net/rpc/error-info.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { commitOffsets } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import type { OpenPartition } from './open-partition.js';

/** The offset of the next record to consume in a partition. */
export interface Progress {
  readonly partition: OpenPartition;
  readonly offset: number;
  /** Text that is stored with the offset, so that the next consumer can detect a crash. See `crash-guard.ts`. */
  readonly note?: string;
}

export interface CommitterEvents {
  /** All partitions that may have progress to commit. */
  partitions(): Iterable<OpenPartition>;
  epoch(): number;
  /** The coordinator does not know this member. */
  unknown(): void;
  /**
   * The coordinator has refused the commit, for example because the partition belongs to another member or no longer
   * exists, or because the offset is beyond the end of the log.
   */
  refused(partition: OpenPartition, error: TaskdError): void;
}

export class Committer {
  readonly #leaders: LeaderCaller;
  readonly #group: string;
  readonly #memberId: string;
  readonly #events: CommitterEvents;
  readonly #clock: Clock;
  #current: { readonly ended: Promise<void>; readonly deadline: Deadline } | undefined;

  constructor(clock: Clock, leaders: LeaderCaller, group: string, memberId: string, events: CommitterEvents) {
    this.#clock = clock;
    this.#leaders = leaders;
    this.#group = group;
    this.#memberId = memberId;
    this.#events = events;
  }

  /**
   * Commits the progress made before this call. Resolves once the coordinator has either stored each offset on disk or
   * refused it permanently. Rejects if that takes longer than `deadlineMs`.
   */
  async commit(deadlineMs: number): Promise<void> {
    const deadline = new Deadline(this.#clock, deadlineMs);
    // A round that began before this call may lack the latest progress.
    const earlier = this.#current;
    while (this.#current !== undefined) {
      const round = this.#current;
      try {
        await deadline.join(round.ended, () => unconfirmed(deadlineMs, round.deadline.cause));
        if (round !== earlier) return;
      } catch (error) {
        if (deadline.hasPassed || (round !== earlier && !mayRepeat(error))) throw error;
      }
    }
    const ended = this.#round(deadline).finally(() => {
      this.#current = undefined;
    });
    this.#current = { ended, deadline };
    await ended;
  }

  /**
   * Commits the given offsets at once, even if a round is running. Rejects if the coordinator refuses any of them,
   * unless the refusal has the code `ignored`.
   */
  async commitExactly(offsets: readonly Progress[], deadlineMs: number, ignored?: ErrorCode): Promise<void> {
    const refused = (await this.#send(offsets, deadlineMs)).find(({ code }) => code !== ignored);
    if (refused !== undefined) throw refused;
  }

  async #round(deadline: Deadline): Promise<void> {
    let moved: Progress[] = [];
    for (const partition of this.#events.partitions()) {
      const { work } = partition;
      if (work === undefined || partition.isOver) continue;
      const offset = work.doneEnd;
      // A leftover crash-detection note would make the next consumer assume a crash (see `crash-guard.ts`). Normally
      // the note is cleared when the offset advances and is committed. If no records are left to handle, the offset
      // won't advance. In that case, commit the same offset again to clear the note.
      const isEmpty = offset === work.fetchedEnd && partition.reader?.hasCaughtUp === true;
      const mustClearNote = partition.note !== '' && (work.isStopped || isEmpty);
      if (offset === partition.committedEnd && !mustClearNote) continue;
      moved.push({ partition, offset });
      if (moved.length < commitPartitionsMax) continue;
      await this.#send(moved, deadline);
      moved = [];
    }
    if (moved.length > 0) await this.#send(moved, deadline);
  }

  /** Sends one commit request. Resolves with an error for each refused offset. */
  async #send(moved: readonly Progress[], limit: Limit): Promise<TaskdError[]> {
    const offsets = moved.map(({ partition: { topicId, partition }, offset, note = '' }) => {
      return { topicId, partition, offset, metadata: note };
    });
    for (const { partition, offset } of moved) partition.requestedEnd = offset;
    const memberEpoch = this.#events.epoch();
    const request = { group: this.#group, memberId: this.#memberId, memberEpoch, offsets };
    let answer: taskd.CommitOffsetsResponse;
    try {
      answer = await this.#leaders.askCoordinator(this.#group, commitOffsets, request, limit);
    } catch (error) {
      // The event `unknown` makes the member rejoin its group. Skip it if the member's epoch changed while the request
      // was in flight, because UNKNOWN_MEMBER then refers to the old epoch.
      const isOurs = memberEpoch === this.#events.epoch();
      if (isOurs && isTaskdError(error, ErrorCode.UNKNOWN_MEMBER)) this.#events.unknown();
      throw error;
    }
    const refused = new Map<string, taskd.IErrorInfo>();
    for (const { topicId, partition, error } of answer.results) {
      if (error?.code) refused.set(`${topicId ?? 0}/${partition ?? 0}`, error);
    }
    const problems: TaskdError[] = [];
    for (const { partition, offset, note = '' } of moved) {
      const problem = refused.get(`${partition.topicId}/${partition.partition}`);
      if (problem === undefined) {
        partition.committedEnd = offset;
        partition.note = note;
        continue;
      }
      partition.requestedEnd = partition.committedEnd;
      const error = fromErrorInfo(problem);
      problems.push(error);
      if (!partition.isOver) this.#events.refused(partition, error);
    }
    return problems;
  }
}

function unconfirmed(limitMs: number, cause: TaskdError | undefined): TaskdError {
  const why = cause?.message ?? 'the broker does not answer';
  return new TaskdError(ErrorCode.DEADLINE, `the commit was not confirmed within ${Math.round(limitMs)} ms: ${why}`, {
    cause,
  });
}
