import type { ExecutorClient } from './executor-client.js';
import { lacksLog, logPageIn, logRequest, type Note } from './wire.js';

/**
 * True if the executor's logs show that an idle attempt has never begun. Java executors and pyxxl write an attempt's
 * first log line before they call its handler. So a missing log is proof, unless logs have been deleted. In that case
 * the older log of the witness is gone too, which is why it is read last.
 */
export async function hasNeverBegun(client: ExecutorClient, logId: number, note: Note): Promise<boolean> {
  const { logDateTime, witness } = note;
  if (witness === undefined) return false;
  const own = await client.call('log', logRequest(logId, logDateTime, 1));
  if (own.kind !== 'reply' || !lacksLog(own)) return false;
  const older = await client.call('log', logRequest(witness.logId, witness.logDateTime, 1));
  return older.kind === 'reply' ? logPageIn(older, 1) !== undefined : older.kind === 'too-large';
}
