/**
 * `npm run e2e -- keys [COUNT]`: submits 5,000,000 runs with idempotency keys to one app. Then it repeats each of them
 * three times: at once, after a kill, and after a kill that leaves only a checkpoint. Each repeat must return its run.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseRunId } from '../../src/model/run-id.js';
import { jobsTopicName } from '../../src/model/system-topics.js';
import { freePort, startTaskd } from '../support/programs.js';

const count = Number(process.argv[2] ?? 5_000_000);
const callRuns = 20_000;
const loadMsMax = 300_000;
const app = 'keys';

const folder = mkdtempSync(join(tmpdir(), 'taskd-keys-'));
const argv = ['standalone', '--data', folder, '--port', `${await freePort()}`, '--admin-port', `${await freePort()}`];
let server = await startTaskd(argv);
const client = new TaskdClient({ servers: server.listen });
const runOfKey = new Float64Array(count);

async function timed(what: string, work: () => Promise<void>): Promise<void> {
  const beganMs = performance.now();
  await work();
  process.stdout.write(`${what} (${Math.round((performance.now() - beganMs) / 1_000)} s)\n`);
}

async function submitAll(isRepeat: boolean): Promise<void> {
  for (let from = 0; from < count; from += callRuns) {
    const runs = Array.from({ length: Math.min(callRuns, count - from) }, (_, i) => ({
      processor: 'p',
      // As long as a UUID.
      idempotencyKey: String(from + i).padStart(36, '0'),
    }));
    for (const [i, outcome] of (await client.runs.submitMany(app, runs)).entries()) {
      if (outcome.status === 'rejected') throw outcome.reason;
      const { id, isDuplicate = false } = outcome.value;
      const { run } = parseRunId(id);
      if (!isRepeat) runOfKey[from + i] = run;
      if (isDuplicate !== isRepeat || run !== runOfKey[from + i])
        assert.fail(`key ${from + i} has got ${JSON.stringify(outcome.value)}`);
    }
  }
  assert.equal((await client.apps.stats(app)).ready, count);
}

async function restart(): Promise<void> {
  await server.program.stop('SIGKILL');
  server = await startTaskd(argv);
  for (const endMs = performance.now() + loadMsMax; ;) {
    try {
      await client.apps.stats(app);
      return;
    } catch (error) {
      if (!isTaskdError(error) || performance.now() > endMs) throw error;
    }
  }
}

/** A wipe after an erasure writes a checkpoint, and trims the log up to it. */
async function trim(): Promise<void> {
  const { id } = await client.runs.submit(app, { processor: 'p' });
  await client.runs.erase(id);
  await client.apps.wipe(app);
  const { shard, run } = parseRunId(id);
  const { states } = await client.topics.describe(jobsTopicName);
  assert.ok(states[shard]!.logStart > run, 'the log still has submissions');
}

try {
  const repeat = (): Promise<void> => timed('each repeat was recognised', () => submitAll(true));
  await timed(`${count} keys were submitted`, () => submitAll(false));
  await repeat();
  await timed('the server was killed, and has started again', restart);
  await repeat();
  await timed('a checkpoint has replaced all submissions in the log', trim);
  await timed('the server was killed, and has started from the checkpoint', restart);
  await repeat();
} finally {
  await client.close();
  await server.program.stop('SIGKILL');
  rmSync(folder, { recursive: true, force: true });
}
