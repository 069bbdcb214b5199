import type { TaskdClient } from '../../../src/client/client.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import type { Feature, Stage } from './feature.js';

const fates = ['is retried', 'sleeps', 'polls', 'has one attempt'] as const;

interface Task {
  readonly workMs: number;
  readonly fate: (typeof fates)[number] | 'succeeds';
}

/**
 * Pauses and resumes an app or its processor while runs arrive. Checks that no processor is called and no step begins
 * between the answer to a pause and the next call of resume, and that every run has ended after the last resume.
 */
export class Pausing implements Feature {
  readonly app = 'pause';
  readonly counts = { pauses: 0, 'runs submitted in a pause': 0 };
  readonly #stage: Stage;
  /** The acknowledged runs that are not known to have ended. */
  readonly #open = new Set<string>();
  #isPaused = false;
  /** False if the answer to the pause had a warning. */
  #holdsSteps = false;
  /** The runs that began a step in a pause. That is allowed only on a worker that had lost the lease. */
  readonly #stepped = new Set<string>();

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  async use(client: TaskdClient, runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    const submit = async (): Promise<void> => {
      for (; !this.#stage.isClosing; await elapse(clock, random.unit() * 300))
        await this.#submit(client, runtime).catch(expectPassing);
    };
    const toggle = async (): Promise<void> => {
      for (await this.#resume(client, runtime); !this.#stage.isClosing; await this.#resume(client, runtime)) {
        await elapse(clock, 200 + random.unit() * 1_500);
        const options = random.below(2) === 0 ? {} : { processor: 'task' };
        const answer = await client.apps.pause(this.app, options).catch(expectPassing);
        if (answer === undefined) continue;
        this.#holdsSteps = answer.warning === undefined;
        this.#isPaused = true;
        this.counts.pauses++;
        this.#stage.promised(true);
        await elapse(clock, random.unit() * 2_500);
      }
    };
    while (!(await this.#submit(client, runtime).catch(expectPassing))) await elapse(clock, 300);
    await Promise.all([submit(), toggle()]);
  }

  async #resume(client: TaskdClient, { clock }: Runtime): Promise<void> {
    this.#isPaused = false;
    for (const options of [{}, { processor: 'task' }])
      while ((await client.apps.resume(this.app, options).catch(expectPassing)) === undefined) await elapse(clock, 300);
  }

  async #submit(client: TaskdClient, { random }: Runtime): Promise<true> {
    const task: Task = { workMs: random.unit() * 400, fate: fates[random.below(8)] ?? 'succeeds' };
    const retry = task.fate === 'has one attempt' ? { attemptsMax: 1 } : { delaysMs: [400] };
    const { id } = await client.runs.submit(this.app, { processor: 'task', arguments: task, retry });
    this.#open.add(id);
    if (this.#isPaused) this.counts['runs submitted in a pause']++;
    return true;
  }

  async process({ workMs, fate }: Task, context: ProcessorContext, { clock }: Runtime): Promise<void> {
    if (this.#isPaused) this.#stage.world.fail(new Error(`run ${context.runId} (${fate}) has started in a pause`));
    await elapse(clock, workMs);
    if (fate === 'sleeps') await context.sleep('nap', 500);
    for (let i = 0; fate === 'polls' && i < 2; i++) {
      await context.step(`poll ${i}`, () => {
        if (this.#isPaused && this.#holdsSteps) this.#stepped.add(context.runId);
      });
      await context.sleep(`gap ${i}`, 200);
    }
    if (fate === 'is retried' && context.attempt === 1) throw new Error('fails once');
  }

  async awaited(client: TaskdClient): Promise<string> {
    for (const id of this.#open) {
      const { state, lost, stops = 0, waitsFor } = await client.runs.get(id);
      if (this.#stepped.has(id) && lost === 0) throw new Error(`run ${id} has begun a step in a pause`);
      // A run with one attempt dies with its worker.
      if (state === 'DEAD' && lost + stops === 0) throw new Error(`run ${id} is dead, but has lost no worker`);
      if (state !== 'SUCCEEDED' && state !== 'DEAD') return `run ${id}, which is ${state} (${waitsFor})`;
      this.#open.delete(id);
    }
    return '';
  }
}
