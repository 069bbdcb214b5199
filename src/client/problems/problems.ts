import { ErrorCode, isTaskdError, type TaskdError } from '../../base/errors.js';
import type { OwnReason } from '../../base/reason-sentences.js';
import { thrownMessage } from '../../base/thrown.js';
import { Deadline } from '../../link/deadline.js';
import { isRefusal } from '../../link/health/broker-health.js';
import { askServers, judgeHealth } from '../../link/health/cluster-health.js';
import type { Schedulers } from '../../link/schedulers.js';
import { type Problem, type ProblemKind, worded } from '../../model/problem.js';
import { formatRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { groupProblems, shardProblems } from '../../net/wire/methods.js';
import { reasonIn } from '../../net/wire/reason-codec.js';
import type { ClientNetwork } from '../client-network.js';
import { readAlarms } from '../jobs/alarms.js';
import { allProcessors } from '../jobs/app-processors.js';
import { type Findings, problemsOf, withoutEmpty } from './problem-list.js';

/** Shorter than other reads, because the list is needed most while a server is down. */
const sourceMs = 5_000;

/** What `problems.list` returns. */
export interface ProblemList {
  /** The problems that the token may see, most urgent first. */
  readonly problems: readonly Problem[];
  /** How many were left out. A shard gives the newest 100 of each kind, and the broker 500. */
  readonly omitted: number;
}

type Part = Partial<Findings> & { readonly omitted?: number };

/** Lists what needs attention: in the cluster, and in its apps, jobs and consumer groups. */
export class Problems {
  readonly #network: ClientNetwork;
  readonly #schedulers: Schedulers;

  /** @internal */
  constructor(network: ClientNetwork, schedulers: Schedulers) {
    this.#network = network;
    this.#schedulers = schedulers;
  }

  /**
   * Returns the list with which the console's overview begins. What can't be checked within 5 seconds gets an entry of the
   * kind `unchecked`, so an empty list means that all is well. Rejects if no name server answers.
   */
  async list(): Promise<ProblemList> {
    const health = await this.#health();
    const deadline = (): Deadline => new Deadline(this.#network.clock, sourceMs);
    const parts: Part[] = await Promise.all([
      ...(health.hasBroker ? [this.#groups(deadline()).catch(unchecked({ code: 'groupsUnchecked' }))] : []),
      ...(health.hasScheduler
        ? [
            this.#shards(deadline()).catch(unchecked({ code: 'appsUnchecked' })),
            this.#processors(deadline()).catch(unchecked({ code: 'appsUnchecked' })),
            this.#alarms(deadline()).catch(unchecked({ code: 'alarmsUnchecked' })),
          ]
        : []),
    ]);
    // The other calls have waited for a start, or for a shard that moves.
    parts.push(health.isSettling ? await this.#health() : health);
    const problems = parts.flatMap((part) => part.problems ?? []);
    const isRepeated = ({ kind, text }: Problem, at: number): boolean =>
      kind === 'unchecked' && problems.findIndex((other) => other.text === text) < at;
    return {
      problems: problemsOf({
        problems: problems.filter((problem, at) => !isRepeated(problem, at)),
        processors: parts.flatMap((part) => part.processors ?? []),
        budgets: parts.flatMap((part) => part.budgets ?? []),
        errors: parts.flatMap((part) => part.errors ?? []),
        alarms: parts.flatMap((part) => part.alarms ?? []),
      }),
      omitted: parts.reduce((sum, { omitted = 0 }) => sum + omitted, 0),
    };
  }

  async #health(): Promise<Part & { isSettling: boolean; hasBroker: boolean; hasScheduler: boolean }> {
    const { askServer, registered } = this.#network;
    const servers = await askServers(askServer, registered);
    const { problems, isSettling } = await judgeHealth(askServer, servers).catch((error: unknown) => {
      if (isRefusal(error)) throw error;
      return { problems: [{ text: thrownMessage(error) }], isSettling: false };
    });
    return {
      problems: problems.map(({ text }) => ({ kind: 'unhealthy', ...worded({ code: 'unhealthy', error: text }) })),
      isSettling,
      hasBroker: servers.brokers.length > 0,
      hasScheduler: servers.schedulers.length > 0,
    };
  }

  async #groups(deadline: Deadline): Promise<Part> {
    const { problems, omitted, isCounting } = await this.#network.topics.ask(groupProblems, {}, deadline);
    const counting: Problem[] = isCounting ? [{ kind: 'unchecked', ...worded({ code: 'deadUncounted' }) }] : [];
    return { problems: [...problems.map((each) => problemIn(each as taskd.Problem, 0)), ...counting], omitted };
  }

  async #shards(deadline: Deadline): Promise<Part> {
    const shards = await this.#schedulers.usedShards(deadline);
    const asked = await Promise.allSettled(
      shards.map((shard) => this.#schedulers.ask(shard, shardProblems, { shard }, deadline)),
    );
    const answers = asked.flatMap((each, i) => (each.status === 'fulfilled' ? { ...each, shard: shards[i]! } : []));
    const all = answers.flatMap(({ value, shard }) =>
      (value.problems as taskd.Problem[]).map((problem) => ({ problem, shard })),
    );
    const isBudget = ({ problem }: (typeof all)[number]): boolean => problem.kind === 'budgetExhausted';
    const missing = shards.filter((_, i) => asked[i]!.status === 'rejected');
    const failure = asked.find((each) => each.status === 'rejected');
    return {
      problems: [
        ...all.filter((each) => !isBudget(each)).map(({ problem, shard }) => problemIn(problem, shard)),
        ...(failure ? unchecked(shardsReason(missing))(failure.reason).problems : []),
      ],
      budgets: all.filter(isBudget).map(({ problem }) => problem),
      errors: answers.flatMap(({ value }) => value.errors as taskd.ProcessorError[]),
      omitted: answers.reduce((sum, { value }) => sum + value.omitted, 0),
    };
  }

  async #processors(deadline: Deadline): Promise<Part> {
    const { processors, missingShards } = await allProcessors(this.#schedulers, deadline);
    if (missingShards.length === 0) return { processors };
    return { processors, problems: [{ kind: 'unchecked', ...worded(shardsReason(missingShards)) }] };
  }

  async #alarms(deadline: Deadline): Promise<Part> {
    const { alarms, more, receivers } = await readAlarms(this.#schedulers, deadline);
    const problems = receivers.flatMap(({ name: receiver, error, failingSinceMs: sinceMs }): Problem | [] =>
      error === '' ? [] : { kind: 'undelivered', receiver, sinceMs, error, ...worded({ code: 'undelivered' }) },
    );
    return { alarms, problems, omitted: more };
  }
}

const shardsReason = (shards: readonly number[]): OwnReason => ({
  code: 'shardsUnchecked',
  shards: shards.toSorted((a, b) => a - b).map(String),
});

/** Returns a handler that turns the failure of a source into an entry. What is wrong with the client itself is thrown. */
function unchecked(reason: OwnReason): (error: unknown) => { problems: Problem[] } {
  return (error) => {
    if (!isTaskdError(error) || isTaskdError(error, ErrorCode.CANCELLED, ErrorCode.UNAUTHENTICATED)) throw error;
    return { problems: [{ kind: 'unchecked', error: (error as TaskdError).message, ...worded(reason) }] };
  };
}

function problemIn(message: taskd.Problem, shard: number): Problem {
  const { kind, app, job, processor, calendar, group, topic, run, sinceMs, error, reason, text } = message;
  return {
    kind: kind as ProblemKind,
    ...withoutEmpty({ app, job, processor, calendar, group, topic, sinceMs, error }),
    ...(run != null && { runs: [formatRunId(shard, run)] }),
    reason: reasonIn(reason!),
    text,
  };
}
