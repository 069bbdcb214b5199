import { TaskdClient } from 'taskd/client';
import { startServer } from 'taskd/server';
import { task, Worker } from 'taskd/worker';
import { z } from 'zod';

const nightly = task({ app: 'hello', name: 'nightly', cron: '0 3 * * *', run: () => console.log('tidying up') });
const welcome = task({
  app: 'hello',
  name: 'welcome',
  schema: z.object({ name: z.string() }), // checks the arguments, and gives them their type
  retry: { attemptsMax: 3 },
  async run({ name }, { step, sleep }) {
    const account = await step('create', () => ({ name, number: 7 })); // stored, so a restart doesn't repeat it
    await sleep('pause', 1_000); // could be days: a sleeping run needs no worker
    return `welcome, ${account.name}`;
  },
});

const { servers } = await startServer({ data: './taskd-data-app', port: 7400, adminPort: 7401 });
await new Worker({ servers, tasks: [nightly, welcome] }).start(); // also stores the schedule
const client = new TaskdClient({ servers });
console.log(await client.run(welcome, { name: 'Ada' }));
