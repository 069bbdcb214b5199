/**
 * `npm run e2e -- replicas`: three servers in network namespaces, with TLS and tokens, under load and under faults.
 *
 *     --rounds N     how often the leader is killed, paused and cut off (default 10)
 *     --only A,B     runs only these scenarios
 *     --gap-ms N     the longest gap of producers, consumers and runs that passes (default 2000)
 *     --keep         keeps the data folders and the servers' logs; they are always kept after a failure
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { checkHistory } from './history.js';
import { activities, type Gaps, Load, partitions } from './load.js';
import { ids, ThreeServers } from './three-servers.js';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '10' },
    only: { type: 'string' },
    'gap-ms': { type: 'string', default: '2000' },
    keep: { type: 'boolean', default: false },
  },
});
const rounds = Number(values.rounds);
const gapMsMax = Number(values['gap-ms']);
/** Lets clients and schedulers settle between two faults. */
const calmMs = 1_000;

interface Scenario {
  readonly rounds: number;
  /** Causes a fault, and then removes its cause. `recovered` waits until the load makes progress. */
  run(leader: number, round: number, recovered: () => Promise<void>, load: Load): Promise<unknown>;
}

const followerOf = (leader: number): number => (leader === 2 ? 3 : 2);

const scenarios: Readonly<Record<string, Scenario>> = {
  kill: {
    rounds,
    async run(leader, _round, recovered) {
      await servers.program(leader).stop('SIGKILL');
      await recovered();
      servers.start(leader);
    },
  },
  pause: {
    rounds,
    async run(leader, _round, recovered) {
      servers.program(leader).process.kill('SIGSTOP');
      await recovered();
      servers.program(leader).process.kill('SIGCONT');
    },
  },
  cut: { rounds, run: (leader, _round, recovered) => cutOff(leader, recovered) },
  // Server 1 keeps the keys, so it would need a backup of them.
  'lost-disk': {
    rounds: 1,
    async run(leader, _round, recovered) {
      const id = leader === 1 ? 2 : leader;
      await servers.program(id).stop('SIGKILL');
      rmSync(servers.dataOf(id), { recursive: true });
      await recovered();
      servers.start(id);
      await lead(id);
    },
  },
  'flipped-segment': {
    rounds: 1,
    async run(leader, _round, recovered, load) {
      const id = followerOf(leader);
      await servers.program(id).stop('SIGKILL');
      flipSegment(join(servers.dataOf(id), 'data', String(load.topicId)));
      await recovered();
      servers.start(id);
      await lead(id);
      // The damage may be noticed only when the records are read.
      await load.readLog();
    },
  },
  'cut-follower': { rounds: 1, run: (leader, _round, recovered) => cutOff(followerOf(leader), recovered) },
  'move-leader': { rounds: 3, run: () => servers.taskctl('cluster', 'move-leader') },
  'rolling-restart': {
    rounds: ids.length,
    async run(leader, round, recovered) {
      // Each server leads when it is stopped, which is the worst case.
      const id = ids[round]!;
      if (id !== leader) await lead(id).then(() => sleep(calmMs));
      const { code } = await servers.program(id).stop('SIGTERM');
      if (code !== 0) throw new Error(`server ${id} ended with ${code}`);
      await recovered();
      servers.start(id);
    },
  },
};

async function cutOff(id: number, recovered: () => Promise<void>): Promise<void> {
  servers.cut(id, true);
  await sleep(calmMs);
  await recovered();
  servers.cut(id, false);
}

/** Makes a broker the leader, so that clients read its copy. */
async function lead(id: number): Promise<void> {
  await servers.healthy();
  await servers.taskctl('cluster', 'move-leader', String(id));
}

/** Flips a bit among the first records of a partition. */
function flipSegment(topicFolder: string): void {
  const folder = join(topicFolder, readdirSync(topicFolder)[0]!);
  const path = join(folder, readdirSync(folder).find((name) => name.endsWith('.log'))!);
  const bytes = readFileSync(path);
  bytes[bytes.indexOf('w1-')]! ^= 1;
  writeFileSync(path, bytes);
}

let wrong = 0;

function check(isRight: boolean, text: string): void {
  if (!isRight) wrong++;
  process.stdout.write(`${isRight ? 'right' : 'WRONG'}: ${text}\n`);
}

async function play(name: string, scenario: Scenario, load: Load): Promise<void> {
  const all: Gaps[] = [];
  for (let round = 0; round < scenario.rounds; round++) {
    const gaps: Gaps = { produce: 0, consume: 0, runs: 0 };
    const recovered = async (): Promise<void> => {
      // Answers that were sent before the fault don't count as progress.
      await sleep(100);
      const next = await load.gaps();
      for (const each of activities) gaps[each] = Math.max(gaps[each], next[each]);
    };
    await scenario.run(await servers.healthy(), round, recovered, load);
    await servers.healthy();
    await sleep(calmMs);
    await recovered();
    all.push(gaps);
  }
  const texts = activities.map((each) => {
    const sorted = all.map((gaps) => gaps[each]).sort((a, b) => b - a);
    return `${each} ${sorted[0]} (${sorted[Math.floor((sorted.length - 1) / 2)]})`;
  });
  const isShort = all.every((gaps) => activities.every((each) => gaps[each] <= gapMsMax));
  check(isShort, `${name} ×${all.length}: worst (median) gap in ms: ${texts.join(', ')}`);
}

async function judge(load: Load): Promise<void> {
  const history = await load.finish();
  const faults = checkHistory(history);
  const count = (kind: string): number => faults.filter((fault) => fault.kind === kind).length;
  const counts = `${count('lost')} lost, ${count('doubled')} doubled, ${faults.length} faults in all`;
  check(faults.length === 0, `${history.appends.length} appends and ${history.reads.length} reads: ${counts}`);
  for (const { kind, text } of faults.slice(0, 10)) process.stdout.write(`  ${kind}: ${text}\n`);
  check(history.skipped === 0, `the consumer group skipped ${history.skipped} records`);
  check(load.failures.length === 0, `${load.runs} runs succeeded, and ${load.failures.length} calls failed`);
  for (const failure of load.failures.slice(0, 10)) process.stdout.write(`  ${failure}\n`);
  const planted = checkHistory({ ...history, log: history.log.toSpliced(history.log.length >> 1, 1) });
  check(planted.length > faults.length, 'the checker finds a record that is left out on purpose');
}

/** Starts the load, calls `use`, and checks what the clients have seen. */
async function underLoad(use: (load: Load) => Promise<void>): Promise<void> {
  const rights = ['submit', 'work', 'produce', 'consume'].flatMap((verb) => [`--${verb}`, 'load']);
  const load = new Load(await servers.token('load', ...rights));
  await servers.taskctl('topics', 'create', 'load', '--partitions', String(partitions));
  await load.start();
  await use(load);
  await judge(load);
  await load.close();
  await servers.kill();
}

async function withFaults(names: readonly string[]): Promise<void> {
  await servers.found();
  const named = parseServers(servers.printed['TASKD_SERVER']).servers.length;
  check(named === ids.length, `the printed connection string names ${named} servers`);
  for (const id of [2, 3]) servers.start(id);
  await servers.healthy();
  await underLoad(async (load) => {
    for (const name of names) await play(name, scenarios[name]!, load);
  });
}

async function fromOneToThree(): Promise<void> {
  for (const id of ids) rmSync(servers.dataOf(id), { recursive: true, force: true });
  await servers.startAlone();
  servers.printed['TASKD_JOIN'] = await servers.token('nodes', '--node');
  await underLoad(async (load) => {
    const isWaiting = (line: string): true | undefined => line.includes('it runs without --brokers') || undefined;
    await Promise.all([2, 3].map((id) => servers.start(id).waitFor('it waited for the first server', isWaiting)));
    await sleep(calmMs);
    await servers.program(1).stop('SIGTERM');
    servers.start(1);
    await servers.healthy();
    const gaps = await load.gaps();
    process.stdout.write(`one-to-three: gap in ms: ${activities.map((each) => `${each} ${gaps[each]}`).join(', ')}\n`);
    // The clients know only the first name server. Give them time to learn the list of brokers from it.
    await sleep(5 * calmMs);
    await servers.program(1).stop('SIGKILL');
    await sleep(calmMs);
    await load.gaps();
    process.stdout.write('one-to-three: the load continues without the first server\n');
  });
}

const known = [...Object.keys(scenarios), 'one-to-three'];
const chosen = values.only?.split(',') ?? known;
if (chosen.some((name) => !known.includes(name)) || !Number.isInteger(rounds) || rounds < 1 || !(gapMsMax > 0)) {
  process.stderr.write(`--rounds and --gap-ms take a positive number, and --only some of ${known}\n`);
  process.exit(2);
}
const folder = mkdtempSync(join(tmpdir(), 'taskd-replicas-'));
const servers = new ThreeServers(folder);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void servers.kill().then(() => process.exit(1)));
try {
  const faults = chosen.filter((name) => name in scenarios);
  if (faults.length > 0) await withFaults(faults);
  if (chosen.includes('one-to-three')) await fromOneToThree();
} catch (error) {
  check(false, String(error));
}
await servers.kill();
if (wrong === 0 && !values.keep) rmSync(folder, { recursive: true });
else process.stdout.write(`the data and the logs are in ${folder}\n`);
process.stdout.write(wrong === 0 ? 'everything is right\n' : `${wrong} WRONG\n`);
process.exit(wrong === 0 ? 0 : 1);
