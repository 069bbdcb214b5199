import { TaskdClient } from 'taskd/client';
import { startServer } from 'taskd/server';
import { Worker } from 'taskd/worker';

const { servers, close } = await startServer({ data: './taskd-data', port: 7400, adminPort: 7401 });

const worker = new Worker({
  servers,
  app: 'hello',
  processors: { greet: async ({ name }, context) => `hello ${name}, at try ${context.attempt}` },
});
await worker.start();

const client = new TaskdClient({ servers });
const stop = () => worker.drain({ timeoutMs: 5_000 }).then(() => client.close().then(close));
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, stop);

await client.jobs.put('hello', 'each-minute', { processor: 'greet', arguments: { name: 'cron' }, cron: '* * * * *' });
const { id } = await client.runs.submit('hello', { processor: 'greet', arguments: { name: 'you' } });
const run = await client.runs.result(id);
console.log(run.state, run.value);
