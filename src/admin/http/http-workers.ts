import { randomBytes } from 'node:crypto';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { nameLengthMax, runArgumentsBytesMax } from '../../base/limits.js';
import { shown } from '../../base/options.js';
import { isAmple, type MemoryLimited, poolBytes } from '../../base/pool-sizes.js';
import type { InMs } from '../../base/time-options.js';
import { type BatchSettings, checkBatch } from '../../model/batches.js';
import { checkName } from '../../model/job-definition.js';
import { libraryRulesOf } from '../../model/releases.js';
import { replayRulesCancels } from '../../model/replay-rules.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { failAfter } from '../../runtime/waiting.js';
import type { WorkerProfile } from '../../worker/owner-session.js';
import type { Placement } from '../../worker/placement.js';
import type { StandInDriver } from '../../worker/stand-in-driver.js';
import type { StepUse } from './http-execution.js';
import { HttpWorker } from './http-worker.js';
import { HttpProblem } from './problems.js';

/** What a slot counts in the pool `httpWorkers`. */
const slotBytes = 4 * 1024;
/** Maximum number of runs that one worker executes at once, with a full batch in each slot. */
export const runsAtOnceMax = 20_000;
/** Time limit for connecting to the app's scheduler. */
const startMsMax = 10_000;
/** How long a stopping server waits for the reports and log lines of a resumable worker. */
const passOnMs = 2_000;
/** The id of a resumable worker's login: the id that the scheduler knows, and the generation. */
const resumableId = /^(.*-[0-9a-f]{16})~(\d{1,15})$/;
/** A worker that sends no request for this long is considered lost, unless it has chosen another time. */
export const silentMsMax = 30_000;

export interface HttpWorkerProfile extends StepUse {
  readonly app: string;
  readonly name: string;
  readonly processors: readonly string[];
  readonly slots: number;
  /** The batch processors, by name. */
  readonly batches?: Readonly<Record<string, InMs<BatchSettings>>> | undefined;
  readonly declarations?: WorkerProfile['declarations'] | undefined;
  readonly jobSet?: WorkerProfile['jobSet'];
  readonly placement: Placement;
  /** The `User-Agent` of the login, which names the worker's library. */
  readonly software?: string | undefined;
  /** The worker is lost if it sends no request for this long. */
  readonly silentMsMax?: number | undefined;
  readonly prefetch?: number;
  readonly resumable?: boolean;
  /** The worker's previous login, and the runs that it has from there. */
  readonly resumes?: { readonly id: string; readonly running: readonly number[] } | undefined;
}

/** Creates the driver that talks to the scheduler for an HTTP worker. The driver authenticates with `token`. */
export type CreateDriver = (token: string | undefined, worker: HttpWorker, profile: HttpWorkerProfile) => StandInDriver;

interface Entry {
  readonly worker: HttpWorker;
  readonly token: string | undefined;
  readonly slots: number;
  readonly silentMs: number;
  /** Rejects each request in flight. */
  readonly calls: Set<(error: Error) => void>;
  timer: NodeJS.Timeout | undefined;
}

/** The HTTP workers of this server. A worker is lost if it sends no request for `silentMs`. */
export class HttpWorkers {
  readonly #server: MemoryLimited;
  readonly #create: CreateDriver;
  readonly #silentMs: number;
  readonly #entries = new Map<string, Entry>();

  constructor(create: CreateDriver, silentMs: number = silentMsMax, server: MemoryLimited = {}) {
    this.#server = server;
    this.#create = create;
    this.#silentMs = silentMs;
  }

  /** Resolves with the id of the new worker once it is ready to receive runs, and with the runs that it keeps. */
  async open(token: string | undefined, profile: HttpWorkerProfile): Promise<{ id: string; running: number[] }> {
    const { app, name, processors, slots, resumes } = profile;
    checkName(app, 'the app');
    for (const processor of processors) checkName(processor, 'a processor');
    for (const name of ['announcesSteps', 'loadsValues'] as const) {
      if (profile[name] && !profile.steps) throw invalid(`"${name}" is only for workers with steps: add "steps": true`);
    }
    for (const name of ['undoesSteps', 'checksSteps'] as const) {
      if (!profile[name] || profile.announcesSteps) continue;
      throw invalid(`"${name}" is only for workers that announce their steps: add "announcesSteps": true`);
    }
    const batches = checkedBatches(profile);
    const suffix = `-${randomBytes(8).toString('hex')}`;
    const [bytes, bytesMax] = [Buffer.byteLength(name), nameLengthMax - suffix.length];
    if (bytes > bytesMax) {
      throw new TaskdError(ErrorCode.INVALID, `the name has ${bytes} bytes; at most ${bytesMax} are allowed`);
    }
    const previous = resumes && resumableId.exec(resumes.id);
    if (previous === null) {
      throw new TaskdError(ErrorCode.INVALID, '"resumes" needs the id from a login with "resumable": true');
    }
    const workerId = previous?.[1] ?? name + suffix;
    checkName(workerId, 'the name');
    // The clock orders the logins whose answers were lost.
    const generation = Math.max(Date.now(), Number(previous?.[2] ?? 0) + 1);
    const isResumable = profile.resumable === true || resumes !== undefined;
    const id = isResumable ? `${workerId}~${generation}` : workerId;
    for (const [key, each] of this.#entries) {
      if (each.worker.id === workerId && each.token === token) void this.#passOn(key);
    }
    if (this.#entries.has(id)) throw gone(id);
    const slotsUsed = [...this.#entries.values()].reduce((sum, each) => sum + each.slots, 0);
    const slotsMax = Math.floor(poolBytes(this.#server, 'httpWorkers') / slotBytes);
    const workersMax = Math.floor(slotsMax / 4);
    if (this.#entries.size >= workersMax || slotsUsed + slots > slotsMax) {
      const limits = `${workersMax} HTTP workers with ${slotsMax} slots in total`;
      throw new TaskdError(
        ErrorCode.QUOTA,
        `${isAmple(this.#server) ? 'a server' : "this server's memory limit"} allows at most ${limits}: use another server, or log out workers`,
      );
    }
    const resumption = isResumable
      ? { generation, running: resumes?.running ?? [], replaced: () => void this.#passOn(id) }
      : undefined;
    const worker = new HttpWorker(workerId, (created) => this.#create(token, created, profile), {
      ...profile,
      // The Python library of 0.5.0 logs in like this. It marks a step as not cancellable only while its run is undoing.
      beginsStepsAfterCancel: isResumable && !profile.software,
      lacksRemoved: isResumable && !!profile.software && libraryRulesOf(profile.software) < replayRulesCancels,
      heldStepBytesMax: isAmple(this.#server) ? undefined : runArgumentsBytesMax,
      batches,
      resumption,
    });
    const silentMs = profile.silentMsMax ?? this.#silentMs;
    this.#entries.set(id, { worker, token, slots, silentMs, calls: new Set(), timer: undefined });
    const late = (): Error => new HttpProblem(503, 'NOT_READY', `no scheduler for the app ${app} answers: try again`);
    try {
      return {
        id,
        running: await this.use(id, token, () => failAfter(new NodeClock(), startMsMax, worker.start(), late)),
      };
    } catch (error) {
      if (this.#entries.get(id)?.worker === worker) void this.#leave(id, 'the worker did not start', 0);
      throw error;
    }
  }

  /**
   * Runs `work` with the worker's idle timeout suspended. Rejects with NOT_FOUND if the worker doesn't exist or was
   * created with a different token.
   */
  async use<T>(id: string, token: string | undefined, work: (worker: HttpWorker) => Promise<T>): Promise<T> {
    const entry = this.#entries.get(id);
    if (entry === undefined || entry.token !== token) {
      if (resumableId.test(id)) throw gone(id);
      const text = `there is no worker ${id} on this server: it has logged out or sent no request for too long (by default ${this.#silentMs} ms)`;
      throw new TaskdError(ErrorCode.NOT_FOUND, `${text}, or the server was restarted; create a new one`);
    }
    clearTimeout(entry.timer);
    let fail!: (error: Error) => void;
    try {
      return await new Promise<T>((resolve, reject) => {
        entry.calls.add((fail = reject));
        work(entry.worker).then(resolve, reject);
      });
    } finally {
      entry.calls.delete(fail);
      if (entry.calls.size === 0 && this.#entries.get(id) === entry) this.#awaitRequest(id, entry);
    }
  }

  /** Inside `use`, the timer's closure would keep the body of the last request in memory. */
  #awaitRequest(id: string, entry: Entry): void {
    const why = `the HTTP worker sent no request for ${entry.silentMs} ms`;
    entry.timer = setTimeout(
      () => void (entry.worker.mayHaveMoved ? this.#passOn(id) : this.#remove(id, why, false)),
      entry.silentMs,
    );
  }

  logOut(id: string, token: string | undefined): Promise<void> {
    return this.use(id, token, () => this.#remove(id, 'the HTTP worker has logged out', true));
  }

  async close(): Promise<void> {
    await Promise.all(
      [...this.#entries.keys()].map((id) => this.#leave(id, "the HTTP worker's server is stopping", passOnMs)),
    );
  }

  /** A resumable worker keeps its runs. Those of any other are handed back. */
  #leave(id: string, why: string, limitMs: number): Promise<void> {
    return resumableId.test(id) ? this.#passOn(id, limitMs) : this.#remove(id, why, true);
  }

  async #passOn(id: string, limitMs = 0): Promise<void> {
    const entry = this.#forget(id);
    for (const fail of entry?.calls ?? []) fail(gone(id));
    await entry?.worker.passOn(limitMs);
  }

  async #remove(id: string, why: string, stopsInOrder: boolean): Promise<void> {
    await this.#forget(id)?.worker.close(why, stopsInOrder);
  }

  #forget(id: string): Entry | undefined {
    const entry = this.#entries.get(id);
    this.#entries.delete(id);
    clearTimeout(entry?.timer);
    return entry;
  }
}

function checkedBatches({ batches = {}, processors, slots }: HttpWorkerProfile): Map<string, InMs<BatchSettings>> {
  for (const [name, batch] of Object.entries(batches)) {
    const what = `processor ${shown(name)}`;
    if (!processors.includes(name)) throw invalid(`"batches" names the ${what}: add it to "processors"`);
    checkBatch(batch, what);
    if (slots * batch.size > runsAtOnceMax) {
      const cause = `${slots} slots with batches of ${batch.size} for the ${what} exceed ${runsAtOnceMax} runs at once`;
      throw invalid(`${cause}: use fewer slots, or smaller batches`);
    }
  }
  return new Map(Object.entries(batches));
}

function gone(id: string): HttpProblem {
  return new HttpProblem(410, 'SUPERSEDED', `this server does not have the login ${id}: log in again with "resumes"`);
}
