import { TaskdClient } from 'taskd/client';
import { startServer } from 'taskd/server';
import { Worker } from 'taskd/worker';

const { servers } = await startServer({ data: './taskd-data', port: 7400, adminPort: 7401 });
await new Worker({
  servers,
  app: 'hello',
  processors: {
    tidy: () => console.log('tidying up'),
    async welcome({ name }, { step, sleep }) {
      const account = await step('create', () => ({ name, number: 7 })); // stored, so a restart doesn't repeat it
      await sleep('pause', 1_000); // could be days: a sleeping run needs no worker
      return `welcome, ${account.name}`;
    },
  },
}).start();

const client = new TaskdClient({ servers });
await client.jobs.put('hello', 'nightly', { processor: 'tidy', cron: '0 3 * * *', zone: 'Europe/Berlin' });
const { id } = await client.runs.submit('hello', { processor: 'welcome', arguments: { name: 'Ada' } });
const run = await client.runs.result(id);
console.log(run.state, run.value);
