import { setTimeout as sleep } from 'node:timers/promises';
import { silentLogger } from '../../../src/base/logger.js';
import { type Run, TaskdClient } from '../../../src/client/client.js';
import { type TaskContext, Worker } from '../../../src/worker/worker.js';
import { nextGap, type Start } from '../../bench/scheduler-failover.js';
import { until } from '../../support/until.js';
import { type Part, say } from './part.js';
import type { Server } from './servers.js';

export const app = 'load';
const resultMs = 120_000;

/** Submits runs, by default 100 per second, executes them, and records every acknowledgement, start and result. */
export class AuditedLoad {
  readonly client: TaskdClient;
  readonly #worker: Worker;
  /** Each submit has its own number as its argument. */
  readonly #starts: (Start & { readonly number: number })[] = [];
  /** The acknowledged submits. `run` is the first result that the client saw. */
  readonly #acknowledged: { readonly id: string; readonly number: number; run?: Run }[] = [];
  readonly #pending = new Set<Promise<void>>();
  readonly #submitErrors = new Set<string>();
  #submits = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(nameServers: readonly Pick<Server, 'listen'>[]) {
    const servers = nameServers.map(({ listen }) => listen);
    const work = (number: number, { runId }: TaskContext): void => {
      this.#starts.push({ runId, number, wallMs: Date.now() });
    };
    this.client = new TaskdClient({ servers, logger: silentLogger });
    this.#worker = new Worker({ servers, app, slots: 64, processors: { work }, logger: silentLogger });
  }

  async start(submitMs = 10): Promise<void> {
    await this.#worker.start();
    this.#timer = setInterval(() => {
      const submit: Promise<void> = this.#submit(this.#submits++).finally(() => this.#pending.delete(submit));
      this.#pending.add(submit);
    }, submitMs);
    await this.flowing();
  }

  /** Waits until any run starts. */
  nextStart(): Promise<number> {
    const { length } = this.#starts;
    return until('a run starts', () => this.#starts.length > length);
  }

  /** Waits until a run that is submitted after this call has started. */
  flowing(): Promise<number> {
    const next = this.#submits;
    return until('a new run starts', () => (this.#starts.at(-1)?.number ?? -1) >= next);
  }

  /** Waits until runs start again. Resolves with the longest time without a start since `sinceMs`. */
  async gapSince(sinceMs: number): Promise<number> {
    await this.flowing();
    return nextGap(this.#starts, sinceMs);
  }

  /** Ends the load, and checks all runs. If `mayRepeat` is true, a run may start again until it has succeeded. */
  async audit(part: Pick<Part, 'check'>, mayRepeat: boolean): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#pending);
    // A second copy of a submit is noticed only when it starts.
    await until('all runs have ended', async () => {
      const { scheduled, ready, running, retryWait } = await this.client.apps.stats(app);
      return scheduled + ready + running + retryWait === 0;
    });
    await sleep(500);
    const numbers = new Map(this.#starts.map(({ runId, number }) => [runId, number]));
    const ended = new Map<string, number>();
    let lost = 0;
    for (const { id, number, run: first } of this.#acknowledged) {
      const run = first ?? (await this.client.runs.get(id).catch(() => undefined));
      if (run?.state === 'SUCCEEDED' && numbers.get(id) === number) ended.set(id, run.endedMs);
      else lost++;
    }
    const again = this.#starts.filter(({ runId, wallMs }) => wallMs > (ended.get(runId) ?? wallMs)).length;
    const storedTwice = numbers.size - new Set(numbers.values()).size;
    const repeated = this.#starts.length - numbers.size;
    for (const error of this.#submitErrors) say(`a submit failed: ${error}`);
    part.check(lost === 0, `${this.#acknowledged.length} of ${this.#submits} submits acknowledged, ${lost} runs lost`);
    part.check(again === 0, `${again} runs started again after their success`);
    part.check(storedTwice === 0, `${storedTwice} submits stored twice`);
    part.check(mayRepeat || repeated === 0, `${repeated} runs started twice`);
    await this.#worker.stop();
    await this.client.close();
  }

  async #submit(number: number): Promise<void> {
    const { runs } = this.client;
    try {
      const { id } = await runs.submit(app, { processor: 'work', arguments: number });
      const entry: { id: string; number: number; run?: Run } = { id, number };
      this.#acknowledged.push(entry);
      // If this fails, `audit` asks again.
      await runs.result(id, resultMs).then(
        (run) => Object.assign(entry, { run }),
        () => {},
      );
    } catch (error) {
      this.#submitErrors.add(String(error).replace(/\d+/g, 'N'));
    }
  }
}
