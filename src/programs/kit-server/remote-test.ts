/**
 * One call of Python's `run_processor`. It has a `TestCluster` of its own, as in the kit of Node.js. Its worker is an
 * `HttpWorker`, so Python's requests go to the handlers of the HTTP API.
 */
import { randomInt } from 'node:crypto';
import { flaggedValueIn, payloadIn } from '../../admin/http/given-payload.js';
import { HttpWorker, type HttpWorkerDriver } from '../../admin/http/http-worker.js';
import { checked, problemOf } from '../../admin/http/problems.js';
import type { ApiCall } from '../../admin/http/route.js';
import { takenJson } from '../../admin/http/routes/taken-run.js';
import { workerStepRoutes } from '../../admin/http/routes/worker-steps.js';
import { workerRoutes } from '../../admin/http/routes/workers.js';
import { submission } from '../../admin/http/shapes.js';
import { submissionOf } from '../../admin/http/submissions.js';
import { checkedDeclarations } from '../../admin/http/worker-tasks.js';
import { definedFields } from '../../base/options.js';
import type { InMs } from '../../base/time-options.js';
import type { BatchSettings } from '../../model/batches.js';
import { checkedUses } from '../../model/budgets.js';
import { type Attempt, AttemptContext } from '../../worker/attempts/attempt.js';
import { type AttemptOptions, checkedAttemptOptions } from '../../worker/testing/attempt-options.js';
import type { RemoteWorker } from '../../worker/testing/remote-worker.js';
import { testRunOf } from '../../worker/testing/run-handle.js';
import { TestCluster } from '../../worker/testing/test-cluster.js';
import type { TestRun } from '../../worker/testing/test-run.js';
import { itemOf, type TestWork } from '../../worker/testing/tested-run.js';
import { TestRecord } from './test-record.js';

/** The body of `open`. Payloads are under the names at which `parseJsonBody` finds them. */
export interface Opening extends Pick<AttemptOptions, 'app' | 'attempt' | 'retries' | 'budgets'> {
  readonly startMs: number;
  /** The submissions of the run, or of the items of a batch. */
  readonly runs: readonly { readonly processor: string }[];
  /** The planned signals. */
  readonly values: readonly (Signal & { readonly afterMs: number })[];
  readonly children: readonly string[];
  /** As in a worker's login. */
  readonly tasks: Readonly<Record<string, unknown>>;
  readonly batches: Readonly<Record<string, InMs<BatchSettings>>>;
  /** The clock then moves only by `advance`, until `release`. */
  readonly isDriven: boolean;
}

interface Signal {
  readonly name: string;
  readonly value?: unknown;
  readonly about?: string;
}

/** The body of the operations that stand for the methods of `TestRun`. */
interface Action extends Signal {
  /** 0 is the test's own run. The operation `child` gives further numbers. */
  readonly handle: number;
  readonly ms: number;
  readonly idempotencyKey?: string;
  readonly submit?: { readonly arguments?: unknown };
  readonly force?: boolean;
  readonly fromStep?: string;
  readonly arguments?: unknown;
  readonly leaseToken: number;
}

/** A poll is repeated after this time, because a cancel that becomes final doesn't end it. */
const pollMs = 1_000;
const pathPrefix = '/workers/{worker}/';
const routes = new Map(
  [...workerRoutes, ...workerStepRoutes].map((route) => [route.path.slice(pathPrefix.length), route]),
);
const stepUse = { steps: true, announcesSteps: true, undoesSteps: true, checksSteps: true, loadsValues: true };

const done = async (): Promise<void> => {};
/** The cluster starts each attempt at once, and stores each report at once. */
const driver: HttpWorkerDriver = {
  ...{ start: done, claimedIn: done, drain: done, passOn: done, beginDrain: done, wake: done, giveBack: done },
  ...{ isConfirmed: true, isExtra: () => false, isLate: () => false, reportStored: async () => true },
};

export function errorJson(error: unknown): object {
  const { status, code, message } = problemOf(error);
  return { status, code, message: status === 500 ? `a bug in taskd: ${(error as Error).stack}` : message };
}

export class RemoteTest {
  readonly #worker: HttpWorker;
  readonly #cluster: TestCluster;
  readonly #record: TestRecord = new TestRecord();
  readonly #works: readonly TestWork[];
  readonly #send: (news: object) => void;
  readonly #ended = new AbortController();
  readonly #released: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #handles: TestRun[] = [];
  /** By lease token. */
  readonly #attempts = new Map<number, Attempt>();

  /** `send` gets the news: the runs that the worker must execute or stop, and the scheduler's warnings. */
  constructor(opening: Opening, send: (news: object) => void) {
    const { app, attempt, retries, budgets, startMs, children, tasks, batches } = opening;
    const { processor } = opening.runs[0]!;
    const worker = new HttpWorker('test', () => driver, { ...stepUse, batches: new Map(Object.entries(batches)) });
    const record = this.#record;
    const remote: RemoteWorker = {
      ...{ startMs, keySeed: randomInt(2 ** 47), declarations: checkedDeclarations(app!, tasks, children) },
      ...{ prepare: worker.preparations.prepare, processorOf: (name) => worker.processorOf(name) },
      warned: (warning) => send({ warning }),
      ...{ stored: (run, step) => record.stored(run, step), ended: (ended, report) => record.ended(ended, report) },
    };
    const options = checkedAttemptOptions({
      ...definedFields({ app, processor, attempt, retries, budgets }),
      signals: opening.values.map((signal) => ({ ...signal, value: signalValue(signal) })),
      children: Object.fromEntries(children.map((name) => [name, null])),
    });
    const settings = worker.batches.get(processor);
    const batch = settings && { uses: checkedUses(settings.uses ?? {}) };
    this.#works = opening.runs.map((body) => {
      const work = submissionOf(checked(submission, body, 'the run'));
      return { ...itemOf(work, { ...options, remote, ...record.listenersOfNextRun() }), code: {}, batch };
    });
    this.#cluster = new TestCluster(this.#works[0]!.options, settings);
    this.#worker = worker;
    this.#send = send;
    if (!opening.isDriven) this.#released.resolve();
  }

  /** Rejects if a run is refused. If the runs can't end, resolves with `stuck`, which says why. */
  async outcome(): Promise<object> {
    const cluster = this.#cluster;
    void this.#poll();
    try {
      await cluster.finish(this.#works, (run) => {
        this.#handles.push(testRunOf(cluster, run));
        return this.#released.promise;
      });
      return { ends: this.#record.ends(cluster), lists: this.#record.lists(cluster) };
    } catch (error) {
      if (this.#handles.length === 0) throw error;
      return { stuck: errorJson(error), lists: this.#record.lists(cluster) };
    } finally {
      this.#worker.preparations.close();
      this.#ended.abort(null);
    }
  }

  async #poll(): Promise<void> {
    for (const { signal } = this.#ended; !signal.aborted;) {
      const runs = await this.#worker.poll(pollMs, signal, true);
      for (const { leaseToken, context } of runs) this.#attempts.set(leaseToken, AttemptContext.attemptOf(context));
      if (!signal.aborted) this.#tell(runs.map(takenJson));
    }
  }

  #tell(runs: readonly object[] = []): void {
    const worker = this.#worker;
    const stops = worker.stopping().map((leaseToken) => {
      const cause = this.#attempts.get(leaseToken)?.stopCause;
      return { leaseToken, cause, mayFinishStep: worker.mayFinishStep(leaseToken) };
    });
    if (runs.length + stops.length > 0) this.#send({ runs, stops });
  }

  answer(operation: string, body: unknown): unknown {
    const route = routes.get(operation);
    if (route === undefined) return this.#act(operation, body as Action);
    const workers = { use: (_id, _token, work) => work(this.#worker) } as ApiCall['workers'];
    const call = { workers, path: {}, gone: this.#ended.signal, body: checked(route.body!, body, 'the body') };
    return route.handle({ ...call, virtualMs: this.#cluster.shard.nowMs } as ApiCall);
  }

  async #act(operation: string, action: Action): Promise<unknown> {
    const cluster = this.#cluster;
    const run = this.#handles[action.handle]!;
    switch (operation) {
      case 'give-up':
        return this.#worker.end(action.leaseToken, 'given-up');
      case 'release':
        return this.#released.resolve();
      case 'close':
        return cluster.fail(new Error('the test has ended'));
      case 'get':
        return { id: run.id, state: run.state };
      case 'advance':
        await run.advance(action.ms);
        return this.#record.lists(cluster);
      case 'signal': {
        const { name, about, idempotencyKey } = action;
        const submit = action.submit && { arguments: payloadIn('arguments', action.submit.arguments) };
        const index = cluster.signals.count;
        await run.signal(name, signalValue(action), { about, idempotencyKey, submit });
        return index;
      }
      case 'cancel':
        await run.cancel({ force: action.force });
        return this.#tell();
      case 'replay': {
        const given = action.arguments === undefined ? undefined : payloadIn('arguments', action.arguments);
        await run.replay({ fromStep: action.fromStep, arguments: given });
        return action.handle === 0 ? this.#record.replayed() : undefined;
      }
      case 'purge':
        return run.purge();
      case 'child':
        return this.#handles.push(run.child(action.name)) - 1;
      case 'kill-worker':
        run.killWorker();
        return this.#tell();
      default:
        throw new Error(`there is no operation ${operation}`);
    }
  }
}

const signalValue = ({ value }: Signal): Uint8Array => flaggedValueIn('value', value).value;
