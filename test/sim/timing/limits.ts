import type { TaskdClient } from '../../../src/client/client.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import type { Feature, Stage } from './feature.js';

/** A rate under which only one run starts in a whole seed. */
const rate = { count: 1, perMs: 3_600_000 };

/**
 * Sets and removes a rate of an app or its job, while the workers have prefetched runs. Checks that at most one run
 * starts between the answer and the next call, and that every run has ended after the last removal.
 */
export class Limiting implements Feature {
  readonly app = 'limits';
  readonly counts = { 'limits of an app': 0, 'limits of a job': 0 };
  readonly #stage: Stage;
  /** The limit that holds now, and the run that has started under it. */
  #limit: { readonly isOfJob: boolean; started?: string } | undefined;
  /** Rates use the broker's clock, so a large jump of it can end the period. */
  #hasClockJumped = false;

  constructor(stage: Stage) {
    this.#stage = stage;
    const watch = (): void => {
      if (this.#areClocksSteady() && !stage.isClosing) stage.world.after(5, watch);
    };
    watch();
  }

  #areClocksSteady(): boolean {
    this.#hasClockJumped ||= this.#stage.servers.some(({ wallClock }) => Math.abs(wallClock.offsetMs) > rate.perMs / 2);
    return !this.#hasClockJumped;
  }

  async use(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    for (await this.#remove(client, runtime); !this.#stage.isClosing; await this.#remove(client, runtime)) {
      await elapse(clock, random.unit() * 1_500);
      const isOfJob = random.below(3) === 0;
      const submit = (workMs: number): Promise<unknown> =>
        isOfJob
          ? client.jobs.run(this.app, 'job', { arguments: workMs })
          : client.runs.submit(this.app, { processor: 'task', arguments: workMs });
      // The short runs make the workers prefetch the long ones.
      for (const workMs of [0, 250]) {
        await Promise.all(Array.from({ length: 12 }, () => submit(workMs).catch(expectPassing)));
        await elapse(clock, random.unit() * 100);
      }
      const set = isOfJob ? client.jobs.update(this.app, 'job', { rate }) : client.apps.setLimits(this.app, { rate });
      if (!(await set.then(() => true, expectPassing))) continue;
      this.#limit = { isOfJob };
      this.counts[isOfJob ? 'limits of a job' : 'limits of an app']++;
      this.#stage.promised(true);
      await elapse(clock, random.unit() * 1_500);
    }
  }

  async #remove({ apps, jobs }: TaskdClient, { clock }: Runtime): Promise<void> {
    this.#limit = undefined;
    const remove = (): Promise<unknown> =>
      apps.setLimits(this.app, {}).then(() => jobs.put(this.app, 'job', { processor: 'task', overlap: 'allow' }));
    while ((await remove().catch(expectPassing)) === undefined) await elapse(clock, 300);
  }

  async process(workMs: number, { runId, job }: ProcessorContext, { clock }: Runtime): Promise<void> {
    const limit = this.#areClocksSteady() ? this.#limit : undefined;
    if (limit !== undefined && (!limit.isOfJob || job === 'job') && (limit.started ??= runId) !== runId)
      this.#stage.world.fail(new Error(`the runs ${limit.started} and ${runId} have started under a rate of 1`));
    await elapse(clock, workMs);
  }

  async awaited(client: TaskdClient): Promise<string> {
    const { scheduled, ready, running, retryWait } = await client.apps.stats(this.app);
    const open = scheduled + ready + running + retryWait;
    return open === 0 ? '' : `${open} runs`;
  }
}
