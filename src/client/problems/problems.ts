import { ErrorCode, isTaskdError, type TaskdError } from '../../base/errors.js';
import type { OwnReason } from '../../base/reason-sentences.js';
import { shellWord } from '../../base/shell-word.js';
import { thrownMessage } from '../../base/thrown.js';
import { defaultNamespace } from '../../discovery/instance.js';
import { Deadline } from '../../link/deadline.js';
import { isRefusal } from '../../link/health/broker-health.js';
import { askServers, judgeHealth } from '../../link/health/cluster-health.js';
import type { Schedulers } from '../../link/schedulers.js';
import { alarmReason } from '../../model/alarm-reason.js';
import { type Problem, type ProblemKind, problemKinds, problemRunsMax, worded } from '../../model/problem.js';
import { formatRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { groupProblems, shardProblems } from '../../net/wire/methods.js';
import { reasonIn } from '../../net/wire/reason-codec.js';
import type { ClientNetwork } from '../client-network.js';
import { readAlarms } from '../jobs/alarms.js';

/** Shorter than other reads, because the list is needed most while a server is down. */
const sourceMs = 5_000;

/** What `problems.list` returns. */
export interface ProblemList {
  /** The problems that the token may see, most urgent first. */
  readonly problems: readonly Problem[];
  /** How many were left out. A shard gives the newest 100 of each kind, and the broker 500. */
  readonly omitted: number;
}

interface Part {
  readonly problems: readonly Problem[];
  readonly omitted?: number;
}

/** Lists what needs attention: in the cluster, and in its apps, jobs, consumer groups and services. */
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
      this.#services().catch(unchecked({ code: 'servicesUnchecked' })),
      ...(health.hasBroker ? [this.#groups(deadline()).catch(unchecked({ code: 'groupsUnchecked' }))] : []),
      ...(health.hasScheduler
        ? [
            this.#shards(deadline()).catch(unchecked({ code: 'appsUnchecked' })),
            this.#alarms(deadline()).catch(unchecked({ code: 'alarmsUnchecked' })),
          ]
        : []),
    ]);
    // The other calls have waited for a start, or for a shard that moves.
    parts.push(health.isSettling ? await this.#health() : health);
    const problems = parts.flatMap((part) => part.problems);
    // The alarm `unhealthy` adds nothing if this client has found the causes itself.
    const hasCauses = parts.at(-1)!.problems.length > 0;
    const isRepeated = ({ kind, server }: Problem): boolean =>
      hasCauses && kind === 'unhealthy' && server !== undefined;
    return {
      problems: sorted(problems.filter((problem) => !isRepeated(problem))),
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

  /** The check of the health covers taskd's own services. */
  async #services(): Promise<Part> {
    const stopped = await this.#network.stoppedServices(sourceMs);
    return { problems: stopped.filter(({ service }) => !service!.startsWith('taskd.')).map(stoppedProblem) };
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
      [...value.problems, ...(value.further?.problems ?? [])].map((each) => problemIn(each as taskd.Problem, shard)),
    );
    const missing = shards.filter((_, i) => asked[i]!.status === 'rejected');
    const failure = asked.find((each) => each.status === 'rejected');
    const gaps = failure ? unchecked(shardsReason(missing))(failure.reason).problems : [];
    return {
      problems: [...Array.from(Map.groupBy(all, causeOf).values(), joined), ...gaps],
      omitted: answers.reduce((sum, { value }) => sum + value.omitted, 0),
    };
  }

  /** What is wrong with the schedulers themselves, and with the receivers of alarms. */
  async #alarms(deadline: Deadline): Promise<Part> {
    const { alarms, receivers } = await readAlarms(this.#schedulers, deadline);
    const ofServers = alarms.flatMap((alarm): Problem | [] => {
      const { kind, server, sinceMs, error } = alarm;
      if (server === undefined) return [];
      return { kind: kind as ProblemKind, server, ...withoutEmpty({ sinceMs, error }), ...worded(alarmReason(alarm)) };
    });
    const undelivered = receivers.flatMap(({ name: receiver, error, failingSinceMs: sinceMs }): Problem | [] =>
      error === '' ? [] : { kind: 'undelivered', receiver, sinceMs, error, ...worded({ code: 'undelivered' }) },
    );
    return { problems: [...ofServers, ...undelivered] };
  }
}

function stoppedProblem({ namespace, group, service, instances, stopped }: taskd.ServiceInfo.$Properties): Problem {
  const scope = [
    ...(namespace === defaultNamespace ? [] : ['--namespace', namespace!]),
    ...(group ? ['--group', group] : []),
  ];
  const command = ['taskctl', 'ns', 'enable', service!, stopped!, ...scope].map(shellWord).join(' ');
  return {
    kind: 'serviceStopped',
    service: service!,
    ...worded({ code: 'serviceStopped', count: instances!, command }),
  };
}

const subjectOf = ({ app, job, processor, budget, calendar, group, topic, service, worker }: Problem): string =>
  [app, job, processor, budget, calendar, group, topic, service, worker].join('\0');

/** Most urgent first. The order doesn't depend on numbers or times, so entries stay in place. */
function sorted(problems: readonly Problem[]): Problem[] {
  return problems
    .map((problem) => ({ problem, rank: problemKinds.indexOf(problem.kind), name: subjectOf(problem) }))
    .sort((a, b) => a.rank - b.rank || Number(a.name > b.name) - Number(a.name < b.name))
    .map(({ problem }) => problem);
}

/** Only an app's home shard knows the job of a task without workers. */
const causeOf = (problem: Problem): string =>
  problem.kind + subjectOf(problem.kind === 'noWorker' ? { ...problem, job: '' } : problem);

/** Several shards of a split app can report the same cause. */
function joined(parts: readonly Problem[]): Problem {
  const first = parts.find(({ job }) => job !== undefined) ?? parts[0]!;
  if (parts.length === 1) return first;
  const sum = (read: (part: Problem) => number): number => parts.reduce((total, part) => total + read(part), 0);
  const waitMs = Math.max(...parts.map(({ backlog }) => backlog?.waitMs ?? 0));
  const count = sum(({ reason }) => Number(reason['count'] ?? 0));
  return {
    ...first,
    ...(count > 0 && worded({ ...first.reason, count } as OwnReason)),
    ...(first.runs && { runs: parts.flatMap(({ runs = [] }) => runs).slice(0, problemRunsMax) }),
    ...(first.backlog && { backlog: { ...first.backlog, ready: sum(({ backlog }) => backlog?.ready ?? 0), waitMs } }),
    ...(first.kind === 'dead' && { alarms: sum(({ alarms = 1 }) => alarms) }),
  };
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
  const { kind, app, job, processor, budget, calendar, group, topic, worker, sinceMs, error, alarms } = message;
  const { run, olderRuns, backlog, reason, text } = message;
  return {
    kind: kind as ProblemKind,
    ...withoutEmpty({ app, job, processor, budget, calendar, group, topic, worker, sinceMs, error, alarms }),
    ...(run != null && { runs: [run, ...olderRuns].map((each) => formatRunId(shard, each)) }),
    ...(backlog && {
      backlog: { ...withoutEmpty({ processor: backlog.processor }), ready: backlog.ready!, waitMs: backlog.waitMs! },
    }),
    reason: reasonIn(reason!),
    text,
  };
}

function withoutEmpty<T extends object>(fields: T): { [Name in keyof T]?: NonNullable<T[Name]> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value)) as never;
}
