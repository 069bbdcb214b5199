import { taskd } from '../../../../../net/wire/generated/messages.js';
import { isRevisable, liveRowsOf, revisedQueue } from '../../derived/revisions.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';

const { RecordType, RunState } = taskd;
const checkMs = 1_000;

type State = Tables<'runs' | 'queues' | 'jobs' | 'specs' | 'tasks' | 'journals' | 'relations' | 'ownership'>;

/**
 * Finds runs that are *stranded* by a change of their job: no worker can take them as they were created, but one could
 * with the job's current processor and choice of worker. Such a run would block its job for ever, so it is revised.
 */
export class StrandedRuns {
  readonly #state: State;
  readonly #owner: Owner;
  #checkedMs = 0;

  constructor(state: State, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
  }

  decide(monoMs: number): void {
    const { jobs } = this.#state;
    const { decisions, router, isCutOff } = this.#owner;
    if (jobs.outdated.size === 0 || monoMs - this.#checkedMs < checkMs) return;
    if (isCutOff || !router.isSettled(monoMs)) return;
    for (const job of jobs.outdated) {
      const ids = [...job.liveRuns(), ...(job.replayedParts ?? [])];
      if (ids.some((id) => this.#differs(id, job))) this.#revise(job, monoMs);
      else jobs.outdated.delete(job);
      if (decisions.room <= 0) return;
    }
    this.#checkedMs = monoMs;
  }

  #differs(id: number, job: Job): boolean {
    const { runs, queues } = this.#state;
    const row = runs.find(id);
    return runs.policy.get(row) !== job.runPolicy || queues.of(row).processor !== job.put!.processor;
  }

  #revise(job: Job, monoMs: number): void {
    const { runs, queues, ownership } = this.#state;
    const { decisions } = this.#owner;
    const served = new Map<ReadyQueue, boolean>();
    const isServed = (queue: ReadyQueue): boolean =>
      served.get(queue) ?? served.set(queue, this.#isServed(queue, monoMs)).get(queue)!;
    for (const row of liveRowsOf(this.#state, job)) {
      if (!isRevisable(this.#state, row) || runs.state.get(row) === RunState.RETRY_WAIT) continue;
      if (decisions.isPending(row) || queues.of(row).route?.isTrial || isServed(queues.of(row))) continue;
      const queue = revisedQueue(this.#state, row, job);
      const wouldHelp = isServed(queues.at(queue));
      queues.release(queue);
      if (!wouldHelp) continue;
      if (decisions.room <= 0) return;
      const message = { epoch: ownership.epoch, run: runs.id.get(row), version: job.version };
      decisions.addOnRun(row, RecordType.RUN_REVISED, taskd.RunRevised.encode(message).finish());
    }
  }

  #isServed(queue: ReadyQueue, monoMs: number): boolean {
    const { router, sessions } = this.#owner;
    if (router.isServed(queue)) return router.problem(queue) === '';
    return sessions.blocked.isAwaitedFor(queue, monoMs);
  }
}
