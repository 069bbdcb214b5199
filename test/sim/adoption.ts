import { ClusterNetwork } from '../../src/client/client-network.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { AdoptedLeases } from '../../src/worker/adopted-leases.js';
import { type Attempt, AttemptContext } from '../../src/worker/attempts/attempt.js';
import { ClusterLink } from '../../src/worker/cluster-link.js';
import { StandInDriver } from '../../src/worker/stand-in-driver.js';
import type { TaskContext } from '../../src/worker/worker.js';
import { expectPassing } from './expect-passing.js';

export const address = { host: '127.0.0.1', port: 7400 };
export const app = 'legacy';
/** A gateway gives an attempt up after its executor has not known it for this long. */
const unknownMsMax = 8_000;
const pollMs = 500;

/** The arguments of a run. */
export interface Task {
  readonly workMs: number;
}

interface Work {
  readonly runId: string;
  readonly shard: number;
  readonly token: number;
  /** Its first byte is the lane. */
  readonly note: Uint8Array;
  readonly endMs: number;
}

/** A worker that never fails, so no run may start twice. It keeps each work until its end is reported. */
export class Executor {
  readonly name: string;
  readonly works: Set<Work> = new Set<Work>();
  adoptions = 0;
  readonly #world: SimWorld;
  readonly #started: Set<string>;

  /** `started`: the runs that any executor has started. */
  constructor(world: SimWorld, name: string, started: Set<string>) {
    this.#world = world;
    this.name = name;
    this.#started = started;
  }

  start({ runId, shard, token, adoption }: Attempt, { workMs }: Task): void {
    const note = adoption?.note;
    this.check(!this.#started.has(runId), `run ${runId} starts twice`);
    const other = [...this.works].find((work) => work.note[0] === note![0] && !this.hasEnded(work));
    this.check(other === undefined, `run ${runId} starts in the lane of ${other?.runId}`);
    this.#started.add(runId);
    this.works.add({ runId, shard, token, note: note!, endMs: this.#world.nowMs + workMs });
  }

  find({ shard, token }: Attempt): Work | undefined {
    return [...this.works].find((work) => work.shard === shard && work.token === token);
  }

  hasEnded({ endMs }: Work): boolean {
    return endMs <= this.#world.nowMs;
  }

  worksOn(runId: string): boolean {
    return [...this.works].some((work) => work.runId === runId && !this.hasEnded(work));
  }

  check(holds: boolean, problem: string): void {
    if (!holds) this.#world.fail(new Error(`${this.name}: ${problem}`));
  }
}

/** Calls `promised` whenever an attempt is about to begin. */
export async function runGateway(
  runtime: Runtime,
  process: SimProcess,
  executors: readonly Executor[],
  promised: () => void,
): Promise<void> {
  const life = process.lives;
  const isMine = (): boolean => process.isAlive && process.lives === life;
  const drivers = executors.map((executor) => standIn(runtime, executor, isMine, promised));
  runtime.process.onStop(() => {
    void Promise.all(drivers.map((driver) => driver.release())).then(() => runtime.process.exit(0));
  });
  for (const driver of drivers) void driver.start();
  const leases = new AdoptedLeases(new ClusterNetwork(runtime, [address], { clientId: process.name, kind: 'worker' }));
  for (;;) {
    await elapse(runtime.clock, runtime.random.below(2 * pollMs));
    const ended = executors.flatMap((executor) =>
      [...executor.works].filter((work) => executor.hasEnded(work)).map((work) => callBack(leases, executor, work)),
    );
    await Promise.all(ended.map((reported) => reported.catch(expectPassing)));
  }
}

async function callBack(leases: AdoptedLeases, executor: Executor, work: Work): Promise<void> {
  const found = await leases.find(work.shard, work.token);
  if (found !== undefined) {
    executor.check(Buffer.from(found.note).equals(work.note), `run ${work.runId} has started with another note`);
    await leases.report(found, { outcome: taskd.Outcome.OUTCOME_SUCCEEDED });
  }
  executor.works.delete(work);
}

function standIn(runtime: Runtime, executor: Executor, isMine: () => boolean, promised: () => void): StandInDriver {
  /** The attempts that occupy their lane. */
  const busy = new Set<Attempt>();
  const task = async (given: Task, context: TaskContext): Promise<void> => {
    const attempt = AttemptContext.attemptOf(context);
    busy.add(attempt);
    if (attempt.adoption?.earlier) executor.adoptions++;
    else if (isMine()) executor.start(attempt, given);
    try {
      for (let unknownMs = 0; attempt.stopCause === undefined; await elapse(runtime.clock, pollMs)) {
        unknownMs = executor.find(attempt) === undefined ? unknownMs + pollMs : 0;
        if (unknownMs > unknownMsMax) throw new Error('the executor does not know the attempt');
      }
      const work = executor.find(attempt);
      if (attempt.stopCause === 'cancelled' && work !== undefined && isMine()) executor.works.delete(work);
      throw attempt.signal.reason;
    } finally {
      busy.delete(attempt);
    }
  };
  const noteOf = (attempt: Attempt): Uint8Array | undefined => {
    const lane = laneOf(attempt);
    if ([...busy].some(({ adoption }) => adoption!.note[0] === lane)) return undefined;
    busy.add(attempt);
    promised();
    return Uint8Array.of(lane, ...runtime.random.bytes(4));
  };
  const link = new ClusterLink(runtime, { servers: [address], credentials: undefined }, app, executor.name);
  return new StandInDriver(runtime, link, {
    workerId: executor.name,
    incarnation: 0,
    slots: 8,
    prefetch: 2,
    processors: new Map([['task', task]]),
    adoption: { noteOf, dropped: (attempt) => busy.delete(attempt) },
  });
}

/** An executor must work on one run of a lane at a time. */
const laneOf = ({ run }: Attempt): number => run % 5;
