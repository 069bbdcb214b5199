import { World } from '../../test/scheduler/core/simulation.js';
import { clockSteps, runClockStep } from '../../test/sim/clock-steps.js';
import { worlds } from '../../test/sim/worlds.js';

/** Runs one seed. Resolves with what went wrong, or with undefined. */
export type Simulation = (seed: number) => Promise<string | undefined>;

/** The simulations that can detect a mutant: the worlds of `npm run sim`, the scheduler's core, and wrong clocks. */
export const simulations: ReadonlyMap<string, Simulation> = new Map<string, Simulation>([
  ...worlds.map(({ name, run }) => [name, async (seed: number) => (await run(seed)).problem?.message] as const),
  ['scheduler-core', (seed: number) => runSchedulerCore(seed, false)],
  ['scheduler-outages', (seed: number) => runSchedulerCore(seed, true)],
  [
    'clock-steps',
    (seed: number) =>
      runClockStep(clockSteps[(seed - 1) % clockSteps.length]!).then(
        () => undefined,
        ({ message }: Error) => message,
      ),
  ],
]);

async function runSchedulerCore(seed: number, onlyOutages: boolean): Promise<string | undefined> {
  try {
    new World(seed, onlyOutages).run();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
