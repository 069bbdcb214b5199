/** A processor that submits the next run of its ordered key, and asks for that run's result. */
import { TaskdClient } from '../../src/client/client.js';

export const inOrder = { processor: 'work', key: 'k', ordered: true } as const;

export default async function work(first?: { servers: string[] }): Promise<unknown> {
  if (first == null) return undefined;
  const { runs } = new TaskdClient({ servers: first.servers });
  return runs.result((await runs.submit('a', inOrder)).id);
}
