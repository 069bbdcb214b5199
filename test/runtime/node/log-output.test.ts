import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, constants, createReadStream, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needsPosix } from '../../support/systems.js';
import t, { type Test } from '../../support/tap.js';

const child = fileURLToPath(new URL('./child.js', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'taskd-log-output-'));
t.teardown(() => rmSync(folder, { recursive: true }));

/** Checks that `text` has the first lines without a gap, and then the number of the others. */
function check(t: Test, text: string, count: number): number {
  const lines = text.trimEnd().split('\n');
  const last = lines.pop();
  const kept = lines.map((line) => Number(line));
  t.same(kept, [...kept.keys()]);
  t.equal(last, `dropped ${count - kept.length}`);
  return kept.length;
}

await t.test(
  'if nobody reads the log, the process continues, drops lines, and tells how many',
  needsPosix('runs mkfifo'),
  async (t) => {
    const pipe = join(folder, 'pipe');
    execFileSync('mkfifo', [pipe]);
    const reader = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK);
    const writer = openSync(pipe, constants.O_WRONLY);
    const count = 5_000;
    const started = spawn(process.execPath, [child, 'log', String(count)], { stdio: ['ignore', writer, 'pipe'] });
    t.teardown(() => started.kill('SIGKILL'));
    closeSync(writer);
    const exited = once(started, 'exit');
    const [said] = await once(started.stderr!, 'data');
    t.equal(String(said), 'written\n', 'all lines were logged before any was read');

    const stream = createReadStream(pipe);
    closeSync(reader);
    const chunks: Buffer[] = [];
    for await (const chunk of stream) chunks.push(chunk as Buffer);
    t.same(await exited, [0, null]);
    const kept = check(t, Buffer.concat(chunks).toString(), count);
    t.ok(
      kept > 1_000 && kept < 1_200,
      `${kept} lines of 1,000 bytes were kept: 1 MiB in memory, and those in the pipe`,
    );
  },
);

await t.test('a log that is a file keeps every line', async (t) => {
  const path = join(folder, 'file');
  const file = openSync(path, 'w');
  const started = spawn(process.execPath, [child, 'log', '5000'], { stdio: ['ignore', file, 'pipe'] });
  await once(started.stderr!, 'data');
  started.kill('SIGKILL');
  t.equal(readFileSync(path, 'utf8').split('\n').length, 5_001);
});
