/** A processor that submits the next run of its ordered key, and asks for that run's result. */
import { setTimeout as sleep } from 'node:timers/promises';
import { TaskdClient } from '../../src/client/client.js';

export const inOrder = { processor: 'work', key: 'k', ordered: true } as const;

export default async function work(first?: { servers: string[]; awaits: boolean }): Promise<unknown> {
  if (first == null) return undefined;
  const { runs } = new TaskdClient({ servers: first.servers });
  const result = runs.result((await runs.submit('a', inOrder)).id);
  if (first.awaits) return await result;
  let outcome = 'still waiting';
  result.catch(() => (outcome = 'refused'));
  // Real time: a wait is examined after a second, and nothing shows when that has happened.
  await sleep(2_500);
  return outcome;
}
