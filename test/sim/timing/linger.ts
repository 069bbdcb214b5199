import type { TaskdClient } from '../../../src/client/client.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { expectPassing } from '../expect-passing.js';
import type { Feature, Stage } from './feature.js';

const lastChildren = 8;
/** A little less than a run lingers if nothing needs its place. */
const lingerMs = 950;

interface Task {
  readonly children: number;
  readonly isTimed?: boolean;
}

/**
 * Parents call children in an app whose concurrency is 1. Checks that all of them end, and that, after the faults, the
 * children of a last parent don't wait until it has lingered for its full time.
 */
export class Lingering implements Feature {
  readonly app = 'linger';
  readonly counts = { "children that got their parent's place at once": 0 };
  readonly #stage: Stage;
  readonly #open = new Set<string>();
  #hasLast = false;
  #calledMs = 0;
  #lateChildren = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  async use(client: TaskdClient, { clock, random }: Runtime): Promise<void> {
    const limit = async (): Promise<true> => {
      await client.apps.setLimits(this.app, { concurrency: 1 });
      return true;
    };
    while (!(await limit().catch(expectPassing))) await elapse(clock, 300);
    for (; !this.#stage.isClosing; await elapse(clock, 1_000 + random.unit() * 3_000))
      await this.#submit(client, { children: 2 }).catch(expectPassing);
  }

  async #submit(client: TaskdClient, task: Task): Promise<void> {
    this.#open.add((await client.runs.submit(this.app, { processor: 'task', arguments: task })).id);
  }

  async process({ children, isTimed }: Task, { call }: ProcessorContext): Promise<void> {
    const { world } = this.#stage;
    for (let i = 0; i < children; i++) {
      if (isTimed) this.#calledMs = world.nowMs;
      await call(`child ${i}`, { processor: 'task', arguments: { children: 0, isTimed } });
    }
    if (!isTimed || children > 0) return;
    if (world.nowMs - this.#calledMs < lingerMs) this.counts["children that got their parent's place at once"]++;
    else this.#lateChildren++;
  }

  async awaited(client: TaskdClient): Promise<string> {
    for (const id of this.#open) {
      const { state, lost, waitsFor } = await client.runs.get(id);
      if (state !== 'SUCCEEDED' && !(state === 'DEAD' && lost > 0)) return `run ${id}, which is ${state} (${waitsFor})`;
      this.#open.delete(id);
    }
    // A server that returns from the last fault may still delay a few.
    if (this.#lateChildren > lastChildren / 2) throw new Error('children waited for the place of a lingering parent');
    if (this.#hasLast) return '';
    await this.#submit(client, { children: lastChildren, isTimed: true });
    this.#hasLast = true;
    return 'the last parent';
  }
}
