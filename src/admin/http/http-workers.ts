import { randomBytes } from 'node:crypto';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { nameLengthMax } from '../../base/limits.js';
import { checkName } from '../../model/job-definition.js';
import type { Placement } from '../../worker/placement.js';
import type { WorkerDriver } from '../../worker/worker-driver.js';
import { HttpWorker, type StepUse } from './http-worker.js';
import { HttpProblem } from './problems.js';

const workersMax = 256;
/** Maximum number of slots across all HTTP workers. Bounds the memory used for run arguments. */
const slotsMax = 1_024;
/** Time limit for connecting to the app's scheduler. */
const startMsMax = 10_000;
/** A worker that sends no request for this long is considered lost, unless it has chosen another time. */
export const silentMsMax = 30_000;

export interface HttpWorkerProfile extends StepUse {
  readonly app: string;
  readonly name: string;
  readonly processors: readonly string[];
  readonly slots: number;
  readonly placement: Placement;
  /** The worker is lost if it sends no request for this long. */
  readonly silentMsMax?: number | undefined;
}

/** Creates the driver that talks to the scheduler for an HTTP worker. The driver authenticates with `token`. */
export type CreateDriver = (token: string | undefined, worker: HttpWorker, profile: HttpWorkerProfile) => WorkerDriver;

interface Entry {
  readonly worker: HttpWorker;
  readonly token: string | undefined;
  readonly slots: number;
  readonly silentMs: number;
  /** Number of requests in flight. */
  calls: number;
  timer: NodeJS.Timeout | undefined;
}

/** The HTTP workers of this server. A worker is lost if it sends no request for `silentMs`. */
export class HttpWorkers {
  readonly #create: CreateDriver;
  readonly #silentMs: number;
  readonly #entries = new Map<string, Entry>();

  constructor(create: CreateDriver, silentMs: number = silentMsMax) {
    this.#create = create;
    this.#silentMs = silentMs;
  }

  /** Resolves with the id of the new worker once it is ready to receive runs. */
  async open(token: string | undefined, profile: HttpWorkerProfile): Promise<string> {
    const { app, name, processors, slots } = profile;
    checkName(app, 'the app');
    for (const processor of processors) checkName(processor, 'a processor');
    if (profile.announcesSteps && !profile.steps) {
      throw new TaskdError(ErrorCode.INVALID, '"announcesSteps" is only for workers with steps: add "steps": true');
    }
    const suffix = `-${randomBytes(8).toString('hex')}`;
    const [bytes, bytesMax] = [Buffer.byteLength(name), nameLengthMax - suffix.length];
    if (bytes > bytesMax) {
      throw new TaskdError(ErrorCode.INVALID, `the name has ${bytes} bytes; at most ${bytesMax} are allowed`);
    }
    const id = name + suffix;
    checkName(id, 'the name');
    const slotsUsed = [...this.#entries.values()].reduce((sum, each) => sum + each.slots, 0);
    if (this.#entries.size >= workersMax || slotsUsed + slots > slotsMax) {
      const limits = `${workersMax} HTTP workers with ${slotsMax} slots in total`;
      throw new TaskdError(
        ErrorCode.QUOTA,
        `a server allows at most ${limits}: use another server, or log out workers`,
      );
    }
    const worker = new HttpWorker(id, (created) => this.#create(token, created, profile), profile);
    const silentMs = profile.silentMsMax ?? this.#silentMs;
    this.#entries.set(id, { worker, token, slots, silentMs, calls: 0, timer: undefined });
    return this.use(id, token, async () => {
      let timer: NodeJS.Timeout | undefined;
      const late = new Promise<never>((_, reject) => {
        const problem = new HttpProblem(503, 'NOT_READY', `no scheduler for the app ${app} answers: try again`);
        timer = setTimeout(reject, startMsMax, problem);
      });
      try {
        await Promise.race([worker.start(), late]);
        return id;
      } catch (error) {
        void this.#remove(id, 'the worker did not start', true);
        throw error;
      } finally {
        clearTimeout(timer);
      }
    });
  }

  /**
   * Runs `work` with the worker's idle timeout suspended. Rejects with NOT_FOUND if the worker doesn't exist or was
   * created with a different token.
   */
  async use<T>(id: string, token: string | undefined, work: (worker: HttpWorker) => Promise<T>): Promise<T> {
    const entry = this.#entries.get(id);
    if (entry === undefined || entry.token !== token) {
      const text = `there is no worker ${id} on this server: it has logged out or sent no request for too long (by default ${this.#silentMs} ms)`;
      throw new TaskdError(ErrorCode.NOT_FOUND, `${text}, or the server was restarted; create a new one`);
    }
    clearTimeout(entry.timer);
    entry.calls++;
    try {
      return await work(entry.worker);
    } finally {
      entry.calls--;
      if (entry.calls === 0 && this.#entries.has(id)) {
        const why = `the HTTP worker sent no request for ${entry.silentMs} ms`;
        entry.timer = setTimeout(() => void this.#remove(id, why, false), entry.silentMs);
      }
    }
  }

  logOut(id: string, token: string | undefined): Promise<void> {
    return this.use(id, token, () => this.#remove(id, 'the HTTP worker has logged out', true));
  }

  async close(): Promise<void> {
    await Promise.all(
      [...this.#entries.keys()].map((id) => this.#remove(id, "the HTTP worker's server is stopping", true)),
    );
  }

  async #remove(id: string, why: string, stopsInOrder: boolean): Promise<void> {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    this.#entries.delete(id);
    clearTimeout(entry.timer);
    await entry.worker.close(why, stopsInOrder);
  }
}
