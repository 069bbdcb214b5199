import type { TaskdClient } from '../../src/client/client.js';
import { closedLoop } from './closed-loop.js';
import { childrenCpuUs } from './cpu-time.js';

export interface StepsFigures {
  readonly runsPerSec: number;
  /** CPU time of this process and of the server. */
  readonly cpuUsPerRun: number;
  /** The median time of a run while it is the only one. */
  readonly aloneP50ms: number;
}

/** What each of the three steps does. */
export const increment = (n: number): number => n + 1;

/** Submits a run to taskd, and resolves with its result. */
export async function valueOfRun(client: TaskdClient, app: string, processor: string, given: number): Promise<unknown> {
  const { id } = await client.runs.submit(app, { processor, arguments: given });
  const run = await client.runs.result(id);
  if (run.state !== 'SUCCEEDED') throw new Error(`the run ${id} is ${run.state}: ${run.error}`);
  return run.value;
}

/** Measures a system. `execute(n)` submits a run of three steps, and resolves with its result, which must be n + 3. */
export async function measureSteps(
  inFlight: number,
  seconds: number,
  execute: (n: number) => Promise<unknown>,
  serversUs: () => number = childrenCpuUs,
): Promise<StepsFigures> {
  let next = 0;
  const call = async (): Promise<void> => {
    const n = next++;
    const result = await execute(n);
    if (result !== n + 3) throw new Error(`a run of ${n} has the result ${String(result)}`);
  };
  const warmUp = { ms: Math.min(4, seconds) * 1_000, calls: 0 };
  const full = await closedLoop(inFlight, seconds, call, { warmUp, serversUs });
  const { p50us } = await closedLoop(1, 2, call, { warmUp: { ms: 500, calls: 0 } });
  return {
    runsPerSec: full.callsPerSec,
    cpuUsPerRun: full.cpuUsPerCall + full.serverCpuUsPerCall,
    aloneP50ms: p50us / 1_000,
  };
}
