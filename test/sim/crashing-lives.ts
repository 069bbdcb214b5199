import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

export interface Lives {
  /** The process is started this often, or up to three times more. */
  readonly livesMin: number;
  /** A crash comes after fewer file operations than this. */
  readonly operationsMax: number;
  /** One start of the process. `life` counts from 1. */
  live(runtime: Runtime, life: number): Promise<void>;
  counts(): Record<string, number>;
}

/** Starts one process several times. Each life but the last may crash at any file operation, also with power loss. */
export async function runCrashingLives(seed: number, { print }: ScenarioOptions, plan: Lives): Promise<WorldResult> {
  const world = new SimWorld(seed);
  const broker = world.process('broker');
  const faults: string[] = [];
  let problem: Error | undefined;
  const lives = plan.livesMin + world.random.below(4);
  try {
    for (let life = 1; life <= lives; life++) {
      let isOver = false;
      broker.start(async (runtime) => {
        await plan.live(runtime, life);
        isOver = true;
      });
      const powerLoss = world.random.below(2) === 0;
      if (life < lives) {
        const operations = world.random.below(plan.operationsMax);
        broker.killAfterOperations(operations, { powerLoss });
        faults.push(`${powerLoss ? 'power' : 'kill'} after ${operations}`);
        print?.(faults.at(-1)!);
      }
      const done = await world.run({ untilMs: world.nowMs + 600_000, until: () => isOver || !broker.isAlive });
      if (!done) throw new Error('a run of the process never ended');
      broker.kill({ powerLoss });
    }
  } catch (error) {
    problem = error instanceof Error ? error : new Error(String(error));
  }
  return {
    seed,
    problem,
    counts: { lives, ...plan.counts() },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.join(', '),
    log: [],
  };
}
