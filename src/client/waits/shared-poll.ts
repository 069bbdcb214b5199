/** The client's end of `scheduler.pollWaits` (proto/waits.proto), for one shard. */
import { ErrorCode, mayRepeat, pausedHint, TaskdError } from '../../base/errors.js';
import { waitsPageMax } from '../../base/limits.js';
import { lacksRoute } from '../../base/no-route.js';
import { Deadline } from '../../link/deadline.js';
import { callDeadlineMs, type Schedulers } from '../../link/schedulers.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { pollWaits } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';

/** Short, so that a scheduler that hangs is soon noticed. An empty poll costs the same for any number of waits. */
const waitMs = 2_000;
const tryMs = 5_000;
/** One call waits at the scheduler, and the next brings changes and replaces it. */
const callsMax = 2;

/** @internal */
export interface Member {
  readonly request: taskd.Wait.$Properties;
  /** Called once, unless the member is removed. Null: the scheduler has no answer for it, or can't be asked this way. */
  settle(outcome: taskd.WaitOutcome | null): void;
}

const pauseError = (pause: string): TaskdError | undefined =>
  pause ? new TaskdError(ErrorCode.DEADLINE, pause, { hint: pausedHint }) : undefined;

/**
 * Keeps the scheduler's set of waits equal to the client's. Changes are sent at the end of the turn. Whenever the two may
 * differ, as after a takeover or a lost answer, it begins a new set and sends all waits again.
 * @internal
 */
export class SharedPoll {
  readonly #clock: Clock;
  readonly #schedulers: Schedulers;
  readonly #shard: number;
  /** By id. */
  readonly #members = new Map<number, Member>();
  #lastId = 0;
  /** The ids that the scheduler has yet to get. Some may have been removed. */
  #unsent: number[] = [];
  /** Ids grow, and are sent in their order. */
  #lastSentId = 0;
  #removed: number[] = [];
  #sequence = 0;
  #calls = 0;
  /** Aborts the calls of the present set. */
  #stop = new AbortController();
  /** That of the latest call, until a call is answered. */
  #deadline: Deadline | undefined;
  #isPlanned = false;

  constructor(clock: Clock, schedulers: Schedulers, shard: number) {
    this.#clock = clock;
    this.#schedulers = schedulers;
    this.#shard = shard;
  }

  /** Why the last try has failed, or why the shard pauses. */
  get cause(): TaskdError | undefined {
    return this.#deadline?.cause;
  }

  /** Sets the `id` of the member's request. */
  add(member: Member): void {
    const id = ++this.#lastId;
    member.request.id = id;
    this.#members.set(id, member);
    this.#unsent.push(id);
    this.#plan();
  }

  remove({ request }: Member): void {
    const id = request.id!;
    this.#members.delete(id);
    if (id <= this.#lastSentId) this.#removed.push(id);
    this.#plan();
  }

  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    this.#clock.defer(this.#send);
  }

  readonly #send = (): void => {
    this.#isPlanned = false;
    if (this.#members.size === 0) {
      this.#beginAgain();
      this.#deadline = undefined;
    } else if (this.#calls === 0 || (this.#calls < callsMax && this.#hasChanges)) void this.#poll();
  };

  get #hasChanges(): boolean {
    return this.#unsent.length > 0 || this.#removed.length > 0;
  }

  async #poll(): Promise<void> {
    const added: taskd.Wait.$Properties[] = [];
    for (const id of this.#unsent.splice(0, waitsPageMax)) {
      const member = this.#members.get(id);
      if (member !== undefined) added.push(member.request);
      this.#lastSentId = id;
    }
    const removed = this.#removed.splice(0, waitsPageMax);
    const request = { shard: this.#shard, sequence: this.#sequence++, added, removed, waitMs };
    const { signal } = this.#stop;
    const deadline = new Deadline(this.#clock, callDeadlineMs);
    deadline.cause = this.cause;
    this.#deadline = deadline;
    if (++this.#calls < callsMax && this.#hasChanges) this.#plan();
    try {
      const answer = await this.#schedulers.ask(this.#shard, pollWaits, request, deadline, { tryMs, signal });
      if (signal.aborted) return;
      this.#calls--;
      if (this.#deadline !== undefined) this.#deadline.cause = pauseError(answer.pause);
      for (const outcome of answer.outcomes as taskd.WaitOutcome[]) this.#settle(outcome.id, outcome);
      if (answer.isLost) this.#beginAgain();
    } catch (error) {
      if (signal.aborted) return;
      const isOutage =
        mayRepeat(error) && !lacksRoute(error) && (deadline.hasPassed || error.code === ErrorCode.DEADLINE);
      if (isOutage) this.#deadline!.cause = error;
      // Each wait gets such an error from its own call.
      else for (const id of this.#members.keys()) this.#settle(id, null);
      this.#beginAgain();
    }
    this.#plan();
  }

  #settle(id: number, outcome: taskd.WaitOutcome | null): void {
    const member = this.#members.get(id);
    this.#members.delete(id);
    member?.settle(outcome);
  }

  /** The scheduler forgets the old set when its call is cancelled, or when it gets the next one. */
  #beginAgain(): void {
    if (this.#calls > 0) {
      this.#stop.abort();
      this.#stop = new AbortController();
    }
    this.#calls = this.#sequence = this.#lastSentId = 0;
    this.#unsent = [...this.#members.keys()];
    this.#removed = [];
  }
}
