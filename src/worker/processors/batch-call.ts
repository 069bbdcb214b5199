/**
 * Makes one call of a batch processor from the attempts of a batch. Each attempt starts like any other: it loads its
 * arguments, and passes the middleware and the schema. It then *joins* the call, and waits for its entry of the list.
 *
 * The call is made when each attempt of the batch has joined or ended, or when it has waited too long for the rest.
 * Attempts that join later get a further call, after the attempts of the first have ended, because the batch has only
 * one slot.
 */
import { isError } from '../../base/credentials.js';
import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { type HandlerScope, inPresentContext, inScope } from '../../runtime/node/scope.js';
import { callHandler } from '../../runtime/node/who-awaits.js';
import { type Attempt, AttemptContext } from '../attempts/attempt.js';
import { returnedEarly } from '../attempts/run-error.js';
import type { LeaseBatch } from '../batch-queue.js';
import type { HeldLease } from '../lease-core.js';
import type { Refusal } from '../steps/journal-link.js';
import type { TaskContext } from './processor.js';

/**
 * The wait for missing attempts goes on in rounds, as long as each round brings one. It is limited, because a transfer
 * or a confirmation may hang, and middleware may let only a few runs through at a time.
 */
const roundMs = 250;
const roundsMax = 4;

type BatchRun<A> = (items: A[], contexts: TaskContext[]) => unknown;

interface Member<A> {
  readonly item: A;
  readonly context: TaskContext;
  readonly attempt: Attempt;
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

/** Returns the processor of a single run, which joins the call of `run` for the run's batch. */
export function batched<A>(name: string, run: BatchRun<A>): (item: A, context: TaskContext) => Promise<unknown> {
  // Otherwise the call would see what middleware has stored for one of the runs, such as its tenant.
  const callWith = inPresentContext((members: readonly Member<A>[]) => callWhenPaid(name, run, members));
  return (item, context) =>
    new Promise((resolve, reject) => {
      const attempt = AttemptContext.attemptOf(context);
      const member = { item, context, attempt, resolve, reject };
      const { batch } = attempt;
      if (batch === undefined) callWith([member]);
      else if (!batch.leases.has(attempt)) reject(attempt.stopped);
      else {
        batch.listener ??= new Gathering<A>(batch, attempt.stepHost!.clock, callWith);
        (batch.listener as Gathering<A>).join(member);
      }
    });
}

class Gathering<A> {
  readonly #batch: LeaseBatch<HeldLease>;
  readonly #clock: Clock;
  readonly #call: (members: readonly Member<A>[]) => void;
  readonly #joined = new Map<HeldLease, Member<A>>();
  /** The attempts of the latest call that have not ended. */
  readonly #called = new Set<HeldLease>();
  #timer: Timer | undefined;
  #isOverdue = false;

  constructor(batch: LeaseBatch<HeldLease>, clock: Clock, call: (members: readonly Member<A>[]) => void) {
    this.#batch = batch;
    this.#clock = clock;
    this.#call = call;
  }

  join(member: Member<A>): void {
    this.#joined.set(member.attempt, member);
    this.#callIfReady();
    if (this.#joined.size > 0 && this.#timer === undefined) this.#wait(1);
  }

  #wait(round: number): void {
    const before = this.#joined.size;
    this.#timer = this.#clock.timer(roundMs, () => {
      this.#isOverdue = round === roundsMax || this.#joined.size <= before;
      if (this.#isOverdue) this.#callIfReady();
      else this.#wait(round + 1);
    });
  }

  left(lease: HeldLease): void {
    this.#called.delete(lease);
    const member = this.#joined.get(lease);
    this.#joined.delete(lease);
    member?.reject(member.attempt.stopped);
    if (this.#joined.size === 0) this.#endWait();
    else if (this.#isReady) this.#clock.defer(() => this.#callIfReady());
  }

  get #isReady(): boolean {
    const { size } = this.#joined;
    return size > 0 && this.#called.size === 0 && (this.#isOverdue || size === this.#batch.leases.size);
  }

  #callIfReady(): void {
    if (!this.#isReady) return;
    const members: Member<A>[] = [];
    for (const member of this.#joined.values()) {
      const { attempt } = member;
      this.#called.add(attempt);
      if (attempt.stopCause === undefined) members.push(member);
      else member.reject(attempt.stopped);
    }
    this.#joined.clear();
    this.#endWait();
    if (members.length > 0) this.#call(members);
  }

  #endWait(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#isOverdue = false;
  }
}

function callWhenPaid<A>(name: string, run: BatchRun<A>, members: readonly Member<A>[]): void {
  const callUnless = (refusal: Refusal | undefined): void => {
    if (refusal === undefined) call(name, run, members);
    else for (const { reject } of members) reject(new Error(`a batch of "${name}" can't pay: ${refusal.message}`));
  };
  const answer = members[0]!.attempt.batch?.payment?.begin(members.map(({ attempt }) => attempt));
  if (answer instanceof Promise) void answer.then(callUnless);
  else callUnless(answer);
}

/** The first attempt stands for the call when `drain` or the search for deadlocks asks who is calling. */
function call<A>(name: string, run: BatchRun<A>, members: readonly Member<A>[]): void {
  const scope: HandlerScope = { handler: members[0]!.attempt };
  const { batch } = members[0]!.attempt;
  if (batch !== undefined) batch.hasReturned = false;
  const failAll = (error: unknown): void => {
    scope.handler = undefined;
    // The refusal of a value may be final, but the other runs can succeed without that run.
    const emitter = members.find(({ attempt }) => attempt.output?.hasRefusedWith(error));
    const ofOthers = emitter
      ? new Error(`the batch has failed, because a value of its run ${emitter.context.runId} was refused`)
      : error;
    for (const member of members) member.reject(member === emitter ? error : ofOthers);
  };
  callHandler(members[0]!.attempt, {
    call: () =>
      inScope(scope, () =>
        run(
          members.map(({ item }) => item),
          members.map(({ context }) => context),
        ),
      ),
    returned: (_, list) => {
      if (Array.isArray(list) && list.length === members.length) {
        if (batch !== undefined) batch.hasReturned = true;
        const last = batch?.payment?.lastToEnd(members.map(({ attempt }) => attempt));
        const settled = members.map((member, index) =>
          settle(
            member,
            members,
            member.attempt === last ? Promise.allSettled(list).then(() => list[index]) : list[index],
          ),
        );
        void Promise.all(settled).then(() => (scope.handler = undefined));
        return;
      }
      const noticed = members.find(({ attempt }) => attempt.hasNoticedStop);
      if (noticed !== undefined) {
        failAll(returnedEarly(noticed.attempt.stopped!));
        return;
      }
      const got = Array.isArray(list) ? `a list of length ${list.length}` : shown(list);
      const remedy = 'return a list with one value or Error for each item, in the order of the items';
      failAll(invalid(`processor "${name}" has returned ${got} for a batch of ${members.length}: ${remedy}`));
    },
    threw: (_, error) => failAll(error),
  });
}

function settle<A>(member: Member<A>, members: readonly Member<A>[], entry: unknown): Promise<void> {
  const { attempt, resolve, reject } = member;
  return Promise.resolve(entry).then((value) => {
    if (isError(value)) reject(value);
    else if (attempt.stopCause === 'timed-out' && members.some(hasNoticedTimeout))
      reject(returnedEarly(attempt.stopped!));
    else resolve(value);
  }, reject);
}

/** The runs of a batch time out together, so code may watch the signal of one run for all of them. */
function hasNoticedTimeout({ attempt }: { readonly attempt: Attempt }): boolean {
  return attempt.stopCause === 'timed-out' && attempt.hasNoticedStop;
}
