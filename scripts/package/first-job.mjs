// Uses each entry point and each side script of an installed taskd-client. The argument is a server's address.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { TaskdClient } from 'taskd-client';
import { Worker } from 'taskd-client/worker';

const require = createRequire(import.meta.url);
for (const entry of ['client', 'discovery', 'outbox', 'worker']) {
  assert.deepEqual({ ...require(`taskd-client/${entry}`) }, { ...(await import(`taskd-client/${entry}`)) });
}

const threads = new Set();
process.on('worker', (thread) => threads.add(thread.on('exit', () => threads.delete(thread))));

const servers = [process.argv[2]];
const file = new URL('./greet.mjs', import.meta.url);
writeFileSync(file, "export default ({ name }) => 'hello ' + name;\n");
const processors = {
  inline: ({ name }) => `hello ${name}`,
  thread: { file, runIn: 'thread', slots: 1 },
  process: { file, runIn: 'process', slots: 1 },
};
const worker = new Worker({ servers, app: 'hello', processors });
await worker.start();

const client = new TaskdClient({ servers });
await client.jobs.put('hello', 'each-minute', { processor: 'inline', arguments: { name: 'cron' }, cron: '* * * * *' });
for (const processor of Object.keys(processors)) {
  const { id } = await client.runs.submit('hello', {
    processor,
    arguments: { name: 'you' },
    retry: { attemptsMax: 1 },
  });
  const run = await client.runs.result(id);
  assert.equal(run.value, 'hello you', `${processor}: ${run.error}`);
}
assert.equal(threads.size, 2, 'the threads of the watchdog and the processor must be running');
await worker.drain();
await client.close();
console.log('ran the first job inline, in a thread and in a process');
