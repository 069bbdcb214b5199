/**
 * Compares the times from submit to start of several systems that have run for a while.
 *
 * The speed of a virtual machine's disk and cores changes from one second to the next. So the systems take turns of one
 * second each, and all of them meet the same conditions.
 */
import type { Program } from '../support/programs.js';
import { interruptible } from './interruption.js';
import { percentile } from './steady-load.js';

/** Long enough for Node.js to compile the code that runs at this rate. */
const warmUpSeconds = 60;

const timesOf = (load: Program): Promise<number[]> =>
  interruptible(
    load.waitFor('it printed its times', (line) => (line.startsWith('[') ? (JSON.parse(line) as number[]) : undefined)),
  );

function oneSecond(load: Program): Promise<number[]> {
  load.process.kill('SIGUSR2');
  return timesOf(load);
}

/**
 * `starters` start the load processes, which must call `PacedStarts.measureOnSignal`. Their keys are the prefixes of
 * the metrics.
 */
export async function steadyStarts(
  starters: Readonly<Record<string, () => Program>>,
  seconds: number,
): Promise<Record<string, number>> {
  const sides: { prefix: string; load: Program; times: number[] }[] = [];
  try {
    for (const [prefix, start] of Object.entries(starters)) {
      const load = start();
      sides.push({ prefix, load, times: [] });
      await timesOf(load);
    }
    for (let i = 0; i < warmUpSeconds; i++) await Promise.all(sides.map(({ load }) => oneSecond(load)));
    for (let i = 0; i < seconds; i++) for (const { load, times } of sides) times.push(...(await oneSecond(load)));
  } finally {
    await Promise.all(sides.map(({ load }) => load.stop('SIGKILL')));
  }
  const metrics: Record<string, number> = {};
  for (const { prefix, times } of sides) {
    for (const percent of [50, 90, 99]) metrics[`${prefix}startP${percent}ms`] = percentile(times, percent);
  }
  return metrics;
}
