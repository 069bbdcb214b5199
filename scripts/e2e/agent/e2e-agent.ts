/**
 * `npm run e2e -- agent [--seconds 15] [--rate 50000] [--only REGEXP]`: for each style of logrotate, runs an agent beside
 * a writer, rotates about every second, and kills the agent and the server every few seconds. Then compares the topic
 * with the files. `tail -F` follows the same file, but is not killed. Needs logrotate.
 */
import { execFile, spawn } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { TaskdClient } from '../../../src/client/client.js';
import { freePort, Program, root, startTaskd } from '../../support/programs.js';

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '15' },
    rate: { type: 'string', default: '50000' },
    only: { type: 'string', default: '' },
  },
});

/** The directives of logrotate. `noappend` is not one: the writer then lacks O_APPEND. */
const styles = [
  'create',
  'nocreate',
  'create compress',
  'create compress delaycompress',
  'create dateext compress',
  'create olddir',
  'renamecopy olddir',
  'copy',
  'copytruncate',
  'copytruncate compress',
  'copytruncate dateext noappend',
];

/** Counts how often each numbered line was seen. */
class Tally {
  readonly counts: number[] = [];
  disordered = 0;
  /** Lines that are not as they were written. */
  broken = 0;
  #last = -1;

  add(line: string): void {
    if (!/^\d+ GET/.test(line) || line.length !== 99) return void this.broken++;
    const number = Number.parseInt(line, 10);
    while (this.counts.length <= number) this.counts.push(0);
    if (this.counts[number]!++ === 0 && number < this.#last) this.disordered++;
    this.#last = number;
  }

  /** Compares with the lines that the files hold. */
  against(held: Tally): { missing: number; twice: number; disordered: number } {
    const missing = held.counts.filter((count, number) => count > 0 && !this.counts[number]).length;
    return { missing, twice: this.counts.filter((count) => count > 1).length, disordered: this.disordered };
  }
}

function linesInFiles(folder: string): Tally {
  const held = new Tally();
  for (const entry of fs.readdirSync(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const bytes = fs.readFileSync(join(entry.parentPath, entry.name));
    const text = (entry.name.endsWith('.gz') ? gunzipSync(bytes) : bytes).toString('latin1');
    for (const line of text.replace(/^\0+/, '').split('\n').slice(0, -1)) held.add(line);
  }
  return held;
}

function configOf(style: string, log: string, writer: number): string {
  const directives = style.split(' ').flatMap((word) => {
    if (word === 'dateext') return ['dateext', 'dateformat -%Y%m%d-%s'];
    return word === 'noappend' ? [] : word === 'olddir' ? 'olddir old' : word;
  });
  // Give the writer time to open the new file, because logrotate may compress the old one next.
  const reopen = style.startsWith('copy') ? [] : ['postrotate', `kill -HUP ${writer}; sleep 0.2`, 'endscript'];
  return [`${log} {`, 'rotate 100', 'missingok', 'compressoptions -1', ...directives, ...reopen, '}\n'].join('\n');
}

async function linesInTopic(servers: string): Promise<Tally> {
  const stored = new Tally();
  const client = new TaskdClient({ servers });
  await client.consumer({ topics: ['logs'], from: 'earliest', stopAtEnd: true }).runBatch((records) => {
    // A copy can end within a line. That part is marked.
    for (const { value, headers } of records)
      if (Object.keys(headers).length === 0) stored.add(value!.toString('latin1'));
  });
  await client.close();
  return stored;
}

async function tryStyle(style: string): Promise<boolean> {
  const folder = fs.mkdtempSync(join(tmpdir(), 'taskd-e2e-agent-'));
  fs.mkdirSync(join(folder, 'logs', 'old'), { recursive: true });
  const log = join(folder, 'logs', 'app.log');
  fs.writeFileSync(log, '');
  const servers = `127.0.0.1:${await freePort()}`;
  const startServer = async (): Promise<Program> =>
    (await startTaskd(['standalone', '--data', join(folder, 'data'), '--listen', servers, '--admin-port', '0']))
      .program;
  const flags = ['--server', servers, '--data', join(folder, 'agent'), '--old-folder', 'old'];
  const startAgent = (): Program => new Program('agent', join(root, 'bin', 'taskd.cjs'), ['agent', log, ...flags]);
  let server = await startServer();
  let agent = startAgent();
  await agent.waitFor('it was following', (line) => line.includes('has started to follow') || undefined);
  const tailed = new Tally();
  const tail = spawn('tail', ['-n', '+1', '-F', log], { stdio: ['ignore', 'pipe', 'ignore'] });
  createInterface({ input: tail.stdout }).on('line', (line) => tailed.add(line));
  const mode = style.includes('noappend') ? 'w' : 'a';
  const writer = new Program('writer', join(import.meta.dirname, 'line-writer.js'), [log, values.rate, mode]);
  await writer.waitFor('it wrote', () => true);
  fs.writeFileSync(join(folder, 'config'), configOf(style, log, writer.pid), { mode: 0o644 });

  const endMs = Date.now() + Number(values.seconds) * 1_000;
  const repeat = async (pauseMs: number, step: () => Promise<unknown>): Promise<number> => {
    for (let count = 0; ; count++) {
      await delay(pauseMs * (1 + Math.random()));
      if (Date.now() > endMs) return count;
      await step();
    }
  };
  const [rotations, agentKills, serverKills] = await Promise.all([
    repeat(1_000, () => promisify(execFile)('logrotate', ['-f', '-s', join(folder, 'status'), join(folder, 'config')])),
    repeat(1_500, async () => {
      await agent.stop('SIGKILL');
      // Sometimes stay away for several rotations.
      await delay(Math.random() < 0.3 ? 3_000 : 0);
      agent = startAgent();
    }),
    repeat(2_000, async () => {
      await server.stop('SIGKILL');
      server = await startServer();
    }),
  ]);
  await writer.stop();
  const written = Number(writer.lastLines.at(-1)!.split(' ')[1]);
  const held = linesInFiles(join(folder, 'logs'));
  let stored = await linesInTopic(servers);
  for (let tries = 0; tries < 10 && stored.against(held).missing > 0; tries++) {
    await delay(1_000);
    stored = await linesInTopic(servers);
  }
  tail.kill();
  await agent.stop();
  await server.stop();

  const own = stored.against(held);
  const isRight = own.missing + own.twice + own.disordered + stored.broken === 0;
  const nowhere = Array.from({ length: written }).filter((_, i) => !held.counts[i] && !stored.counts[i]).length;
  const inWords = ({ missing, twice, disordered }: typeof own): string =>
    `${missing} missing, ${twice} twice, ${disordered} out of order`;
  process.stdout.write(
    `${isRight ? 'right' : 'WRONG'}: ${style}: ${written} lines, ${rotations} rotations, ${agentKills}+${serverKills} kills; ` +
      `agent ${inWords(own)}, ${stored.broken} broken; lost by logrotate ${nowhere}; tail -F ${inWords(tailed.against(held))}\n`,
  );
  if (isRight) fs.rmSync(folder, { recursive: true });
  else process.stdout.write(`  the files are in ${folder}\n${agent.lastLines.join('\n')}\n`);
  return isRight;
}

for (const style of styles.filter((each) => new RegExp(values.only).test(each))) {
  if (!(await tryStyle(style))) process.exitCode = 1;
}
