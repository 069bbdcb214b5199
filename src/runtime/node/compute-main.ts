/** The script of a `NodeComputeThread`. An error ends the thread. */
import { parentPort, workerData } from 'node:worker_threads';
import type { Computation } from '../compute.js';

export interface ComputeRequest {
  readonly module: string;
  readonly name: string;
  /** Where each input is in the shared buffer. */
  readonly places: readonly (readonly [at: number, length: number])[];
}

const port = parentPort!;
port.on('message', async ({ module, name, places }: ComputeRequest) => {
  const run: Computation['run'] = (await import(module))[name];
  port.postMessage(run(...places.map(([at, length]) => new Uint8Array(workerData as SharedArrayBuffer, at, length))));
});
