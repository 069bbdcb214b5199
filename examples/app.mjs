import { TaskdClient } from 'taskd/client';
import { startServer } from 'taskd/server';
import { Worker } from 'taskd/worker';

const { servers, close } = await startServer({ data: './taskd-data', port: 7400, adminPort: 7401 });

const worker = new Worker({
  servers,
  app: 'hello',
  processors: { greet: async ({ name }, context) => `hello ${name}, at try ${context.attempt}` },
});
const client = new TaskdClient({ servers });
// Works until SIGTERM or Ctrl-C.
void worker.run({ drainTimeoutMs: 5_000 }).finally(() => client.close().then(close));

await client.jobs.put('hello', 'each-minute', { processor: 'greet', arguments: { name: 'cron' }, cron: '* * * * *' });
const { id } = await client.runs.submit('hello', { processor: 'greet', arguments: { name: 'you' } });
const run = await client.runs.result(id);
console.log(run.state, run.value);
