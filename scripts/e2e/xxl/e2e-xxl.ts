/**
 * Runs jobs on real executors of XXL-JOB, while they and two gateways are killed and restarted at the same address.
 *   npm run e2e -- xxl [--runs 1000] [--seed 1]
 * For the first half of the runs, only gateways are killed, and the executors must record one start of each run.
 * Every run must succeed with its own result, and none may stay running. Exits with 1 if not.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { installExecutors } from './install.js';
import { withXxlCluster, type XxlCluster } from './xxl-cluster.js';

const { values } = parseArgs({
  options: { runs: { type: 'string', default: '1000' }, seed: { type: 'string', default: '1' } },
});
const random = new SeededRandom(Number(values.seed));
const phaseRuns = Math.ceil(Number(values.runs) / 2);
const submitEveryMs = 50;
/** A gateway waits 40 s for a callback before it gives an attempt up. */
const endMsMax = 120_000;
const problems: string[] = [];

interface Victim {
  kill(): Promise<void>;
  start(): Promise<void>;
}

interface Submitted {
  readonly id: string;
  readonly parameter: string;
}

/** Submits runs at a steady pace. Meanwhile it kills and restarts the gateways, and each of `executors`. */
async function load(cluster: XxlCluster, phase: string, executors: readonly Victim[]): Promise<Submitted[]> {
  const runs: Submitted[] = [];
  const keepKilling = async (turns: readonly (readonly Victim[])[], upMs: number): Promise<number> => {
    for (let turn = 0, kills = 0; ; turn++) {
      await sleep(upMs + random.below(upMs));
      if (runs.length === phaseRuns) return kills;
      const victims = turns[turn % turns.length]!;
      await Promise.all(victims.map((victim) => victim.kill()));
      await Promise.all(victims.map((victim) => victim.start()));
      kills += victims.length;
    }
  };
  const submitting = async (): Promise<void> => {
    for (const startMs = performance.now(); runs.length < phaseRuns;) {
      await sleep(Math.max(0, startMs + runs.length * submitEveryMs - performance.now()));
      const { app } = cluster.executors[runs.length % cluster.executors.length]!.options;
      const parameter = `${phase}-${runs.length} ${random.below(2_000)}`;
      const retry = { attemptsMax: 5, delaysMs: [500] };
      const { id } = await cluster.client.runs.submit(app, { processor: 'work', arguments: parameter, retry });
      runs.push({ id, parameter });
    }
  };
  const { gateways } = cluster;
  const [, gatewayKills, ...counts] = await Promise.all([
    submitting(),
    keepKilling([...gateways.map((gateway) => [gateway]), gateways], 1_200),
    ...executors.map((executor) => keepKilling([[executor]], 4_000)),
  ]);
  const executorKills = counts.reduce((sum, count) => sum + count, 0);
  say(`${phase}: ${runs.length} runs, ${gatewayKills} kills of gateways, ${executorKills} kills of executors`);
  return runs;
}

/** Waits for the runs, and compares their ends with the executors' records. */
async function check({ client, executors }: XxlCluster, runs: readonly Submitted[], mayRepeat: boolean): Promise<void> {
  const signal = AbortSignal.timeout(endMsMax);
  await Promise.allSettled(runs.map(({ id }) => client.runs.result(id, { signal })));
  const records = executors.flatMap((executor) => executor.records());
  let [repeated, lostRuns, bare] = [0, 0, 0];
  for (const { id, parameter } of runs) {
    const { app, state, result, error, attempt, lost } = await client.runs.get(id);
    const own = records.filter((record) => record.parameter === parameter);
    const starts = own.filter(({ event }) => event === 'started').length;
    const run = `${id} (${parameter}, attempt ${attempt}, lost ${lost})`;
    // pyxxl drops the result if its gateway is down at three tries in a row.
    const isBare = app.startsWith('pyxxl') && result.length === 0;
    if (state !== 'SUCCEEDED') problems.push(`${run} is ${state}: ${error}`);
    else if (!isBare && client.decode(result) !== parameter) problems.push(`${run} has the result of another run`);
    else if (starts === own.length) problems.push(`${run} has succeeded, but no executor has finished it`);
    if (starts > (mayRepeat ? attempt + lost : 1)) problems.push(`${run} started ${starts} times`);
    if (starts > 1) repeated++;
    if (lost > 0) lostRuns++;
    if (isBare) bare++;
  }
  say(`${lostRuns} of them lost an attempt, ${repeated} started more than once, ${bare} have no result`);
}

function say(text: string): void {
  process.stdout.write(`${(performance.now() / 1_000).toFixed(0).padStart(4)} s  ${text}\n`);
}

await withXxlCluster(await installExecutors(), async (cluster) => {
  const { client, gateways, executors } = cluster;
  await check(cluster, await load(cluster, 'gateways', []), false);
  await check(cluster, await load(cluster, 'all', executors), true);
  for (const { options } of executors) {
    const { running } = await client.apps.stats(options.app);
    if (running > 0) problems.push(`${running} runs of ${options.app} are still running`);
  }
  if (problems.length > 0)
    for (const { program } of gateways) process.stdout.write(`${program!.lastLines.join('\n')}\n`);
});
say(problems.length === 0 ? 'every run has succeeded, and no killed gateway has repeated one' : problems.join('\n'));
process.exitCode = problems.length === 0 ? 0 : 1;
