import type { TaskdClient } from '../../../src/client/client.js';
import { finalStates } from '../../../src/model/run.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import type { Feature, Stage } from './feature.js';

/** Append times are whole milliseconds. */
const slackMs = 2;

interface Work {
  readonly workMs: number;
  readonly fate: 'succeeds' | 'fails' | 'sleeps';
}

interface Promised {
  /** The time of the submission's answer, plus its delay and its `startWithinMs`. The deadline can't be later. */
  readonly latestMs: number;
  readonly withinMs: number;
}

/**
 * Submits bursts of runs with deadlines, so that they wait in queues, in workers and for retries. Checks that no attempt
 * starts late, and that no run expires early. Workers' clocks may be wrong. The checks stop once a server's clock
 * has been wrong, because the next owner of the shard has only wall clocks to go by.
 */
export class Deadlines implements Feature {
  readonly app = 'deadline';
  readonly counts = { 'starts in time': 0, 'expired runs': 0, 'expired retries': 0, 'resumes after the deadline': 0 };
  readonly #stage: Stage;
  readonly #promised = new Map<string, Promised>();
  /** The last start of each run while all servers' clocks were right. */
  readonly #startedMs = new Map<string, number>();
  #areClocksRight = true;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#watchClocks();
  }

  #watchClocks(): void {
    const { servers, world, isClosing } = this.#stage;
    if (servers.some(({ wallClock }) => wallClock.offsetMs !== 0)) this.#areClocksRight = false;
    else if (!isClosing) world.after(20, () => this.#watchClocks());
  }

  async use(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    for (; !this.#stage.isClosing; await elapse(clock, random.unit() * 1_500)) {
      const burst = Array.from({ length: 1 + random.below(8) }, () => this.#submit(client, runtime));
      await Promise.all(burst).catch(expectPassing);
    }
  }

  async #submit(client: TaskdClient, { random }: Runtime): Promise<void> {
    const work: Work = {
      workMs: random.unit() * (random.below(4) === 0 ? 900 : 5),
      fate: (['fails', 'sleeps'] as const)[random.below(6)] ?? 'succeeds',
    };
    const withinMs = 50 + random.below(random.below(3) === 0 ? 4_000 : 500);
    const delayMs = random.below(4) === 0 ? random.below(2_000) : 0;
    const settings = { processor: 'task', arguments: work, retry: { attemptsMax: 100, delaysMs: [400] }, delayMs };
    const { id } = await client.runs.submit(this.app, { ...settings, startWithinMs: withinMs });
    this.#promised.set(id, { latestMs: this.#stage.world.nowMs + delayMs + withinMs, withinMs: delayMs + withinMs });
    this.#stage.promised(true);
  }

  async process({ workMs, fate }: Work, { runId, sleep }: ProcessorContext, { clock }: Runtime): Promise<void> {
    const { nowMs } = this.#stage.world;
    if (fate === 'sleeps' && this.#startedMs.has(runId)) {
      if (nowMs > (this.#promised.get(runId)?.latestMs ?? nowMs)) this.counts['resumes after the deadline']++;
    } else if (this.#areClocksRight) this.#startedMs.set(runId, nowMs);
    this.#stage.promised(false);
    await elapse(clock, workMs);
    if (fate === 'sleeps') await sleep('nap', 1_500);
    if (fate === 'fails') throw new Error('fails');
  }

  async awaited(client: TaskdClient): Promise<string> {
    for (const [id, startedMs] of this.#startedMs) {
      const lateMs = startedMs - (this.#promised.get(id)?.latestMs ?? startedMs);
      if (lateMs > slackMs) this.#fail(`run ${id} has started ${lateMs} ms after its deadline`);
    }
    const runs = await client.runs.list(this.app);
    const live = runs.find(({ state }) => !finalStates.has(state));
    // A clock that was far ahead can leave a deadline or a delay far in the future.
    if (live !== undefined && this.#areClocksRight) return `run ${live.id}, which is ${live.state} (${live.waitsFor})`;
    const expired = runs.filter(({ error }) => error.startsWith('expired:'));
    for (const { id, createdMs, endedMs } of this.#areClocksRight ? expired : []) {
      const earlyMs = (this.#promised.get(id)?.withinMs ?? 0) - (endedMs - createdMs);
      if (earlyMs > slackMs) this.#fail(`run ${id} has expired ${earlyMs} ms early`);
    }
    this.counts['starts in time'] = this.#startedMs.size;
    this.counts['expired runs'] = expired.length;
    this.counts['expired retries'] = expired.filter(({ error }) => error.includes('Error: fails')).length;
    return '';
  }

  #fail(message: string): void {
    this.#stage.world.fail(new Error(message));
  }
}
