import { setTimeout } from 'node:timers/promises';

/** Waits for a condition that has no signal, such as the state of another process. Rejects if `isDone` throws. */
export async function poll(isDone: () => boolean | Promise<boolean>, everyMs = 20): Promise<void> {
  // Real time: the pause only saves CPU time. No result depends on its length.
  while (!(await isDone())) await setTimeout(everyMs);
}
