/**
 * Commits a group member's offsets. `commit` starts a *round*, which sends the offsets of all partitions that have
 * advanced. Only one round runs at a time. Calls to `commit` during a round wait for it to end, and are then served
 * together by one further round.
 */
import { ErrorCode, isTaskdError, mayRepeat, TaskdError } from '../../base/errors.js';
import { commitPartitionsMax } from '../../base/limits.js';
import { Deadline, type Limit } from '../../link/deadline.js';
import type { LeaderCaller } from '../../link/group/leader-caller.js';
import { writeOffsetNote } from '../../model/offset-note.js';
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
  readonly crashes?: string;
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
  #savingNotes: Promise<void> | undefined;
  /** The number of commits in flight, for each partition that has any. */
  readonly #sending = new Map<OpenPartition, number>();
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

  /**
   * Commits changed notes, and moves no offset. For a program that commits by itself.
   * Other commits wait meanwhile, because this one would set their offsets back if it arrived after them.
   */
  async saveNotes(deadlineMs: number): Promise<void> {
    while (this.#savingNotes !== undefined) await this.#savingNotes;
    const changed = [...this.#events.partitions()]
      .filter((each) => each.work !== undefined && !each.isOver && !this.#sending.has(each) && hasNewNote(each))
      .slice(0, commitPartitionsMax)
      .map((partition) => ({
        partition,
        offset: partition.requestedEnd < 0 ? partition.startOffset : partition.requestedEnd,
      }));
    if (changed.length === 0) return;
    const saved = this.#send(changed, deadlineMs);
    this.#savingNotes = saved.catch(() => {}).then(() => (this.#savingNotes = undefined));
    await saved;
  }

  async #round(deadline: Deadline): Promise<void> {
    let moved: Progress[] = [];
    for (const partition of this.#events.partitions()) {
      const { work } = partition;
      if (work === undefined || partition.isOver) continue;
      const offset = work.doneEnd;
      // A leftover crash-detection note would make the next consumer assume a crash (see `crash-guard.ts`). Normally
      // the note is cleared when the offset advances and is committed. If no records are left to handle, or all wait
      // for a retry, the offset won't advance. In that case, commit the same offset again to clear the note.
      const isAtRest = work.isAtRest && partition.reader?.hasCaughtUp === true;
      const hasMoved = offset !== partition.committedEnd;
      const crashes = hasMoved || work.isStopped || isAtRest ? '' : partition.crashes;
      if (!hasMoved && !hasNewNote(partition, crashes)) continue;
      moved.push({ partition, offset, crashes });
      if (moved.length < commitPartitionsMax) continue;
      await this.#send(moved, deadline);
      moved = [];
    }
    if (moved.length > 0) await this.#send(moved, deadline);
  }

  /** Sends one commit request. Resolves with an error for each refused offset. */
  async #send(moved: readonly Progress[], limit: Limit): Promise<TaskdError[]> {
    while (this.#savingNotes !== undefined) await this.#savingNotes;
    const notes = moved.map(({ partition, crashes = '' }) => partition.noteWith(crashes));
    const offsets = moved.map(({ partition: { topicId, partition }, offset }, i) => {
      return { topicId, partition, offset, metadata: writeOffsetNote(notes[i]!) };
    });
    for (const { partition, offset, crashes = '' } of moved) {
      partition.requestedEnd = offset;
      partition.crashes = crashes;
      this.#countSending(partition, 1);
    }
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
    } finally {
      for (const { partition } of moved) this.#countSending(partition, -1);
    }
    const refused = new Map<string, taskd.IErrorInfo>();
    for (const { topicId, partition, error } of answer.results) {
      if (error?.code) refused.set(`${topicId ?? 0}/${partition ?? 0}`, error);
    }
    const problems: TaskdError[] = [];
    for (const [i, { partition, offset }] of moved.entries()) {
      const problem = refused.get(`${partition.topicId}/${partition.partition}`);
      if (problem === undefined) {
        partition.committedEnd = offset;
        partition.note = notes[i]!;
        continue;
      }
      partition.requestedEnd = partition.committedEnd;
      const error = fromErrorInfo(problem);
      problems.push(error);
      if (!partition.isOver) this.#events.refused(partition, error);
    }
    return problems;
  }

  #countSending(partition: OpenPartition, step: number): void {
    const count = (this.#sending.get(partition) ?? 0) + step;
    if (count === 0) this.#sending.delete(partition);
    else this.#sending.set(partition, count);
  }
}

function hasNewNote(partition: OpenPartition, crashes = ''): boolean {
  return writeOffsetNote(partition.noteWith(crashes)) !== writeOffsetNote(partition.note);
}

function unconfirmed(limitMs: number, cause: TaskdError | undefined): TaskdError {
  const why = cause?.message ?? 'the broker does not answer';
  return new TaskdError(ErrorCode.DEADLINE, `the commit was not confirmed within ${Math.round(limitMs)} ms: ${why}`, {
    cause,
  });
}
