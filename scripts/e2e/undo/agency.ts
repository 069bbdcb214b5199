/** The client of the load. It submits trips, and cancels some of them once, twice or with force. */
import { setTimeout } from 'node:timers/promises';
import { ErrorCode, isTaskdError, mayRepeat } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { finalStates, type Run } from '../../../src/model/run.js';
import { until } from '../../support/until.js';
import { trip } from './trips.js';

const triesMax = 300;
const tripMsMax = 300_000;

export class Agency {
  /** The number of trips that have been begun. */
  begun = 0;
  /** What was done to the trips. A cancel counts if its run was unfinished. */
  readonly counts = { deadlines: 0, cancels: 0, 'repeated cancels': 0, 'forced cancels': 0 };
  readonly #client: TaskdClient;
  readonly #ledger: string;

  constructor(servers: string, ledger: string) {
    this.#client = new TaskdClient({ servers, logger: silentLogger });
    this.#ledger = ledger;
  }

  /** Submits the next trip, and resolves with its id after the time in which it may be cancelled. */
  async arrange(): Promise<string> {
    const number = this.begun++;
    const hasDeadline = Math.random() < 0.2;
    if (hasDeadline) this.counts.deadlines++;
    const options = {
      idempotencyKey: String(number),
      ...(hasDeadline && { finishWithinMs: 100 + Math.floor(Math.random() * 1_000) }),
    };
    const { id } = await persist(() => this.#client.submit(trip, { number, ledger: this.#ledger }, options));
    const cancelMs = Math.random() * 600;
    await setTimeout(cancelMs);
    if (Math.random() < 0.4) await this.#cancel(id, 'cancels');
    await setTimeout(600 - cancelMs);
    return id;
  }

  async ended(id: string): Promise<Run> {
    let run: Run | undefined;
    const hasEnded = async () => finalStates.has((run = await this.#client.runs.get(id)).state);
    await until(`run ${id} has ended`, hasEnded, tripMsMax);
    return run!;
  }

  close(): Promise<void> {
    return this.#client.close();
  }

  async #cancel(id: string, kind: Exclude<keyof Agency['counts'], 'deadlines'>): Promise<void> {
    try {
      await persist(() => this.#client.runs.cancel(id, kind === 'forced cancels' ? { force: true } : {}));
    } catch (error) {
      if (isTaskdError(error, ErrorCode.CONFLICT)) return;
      throw error;
    }
    this.counts[kind]++;
    if (kind !== 'cancels' || Math.random() < 0.5) return;
    await setTimeout(Math.random() * 200);
    await this.#cancel(id, Math.random() < 0.1 ? 'forced cancels' : 'repeated cancels');
  }
}

/** Repeats a call until the server is back. */
async function persist<T>(call: () => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries++, await setTimeout(100)) {
    try {
      return await call();
    } catch (error) {
      if (tries === triesMax || !(mayRepeat(error) || isTaskdError(error, ErrorCode.OUTCOME_UNKNOWN))) throw error;
    }
  }
}
