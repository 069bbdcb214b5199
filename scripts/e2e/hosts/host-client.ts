/** The client of `npm run e2e -- hosts`: submits runs and checks every result. Arguments: COUNT SECRET */
import { TaskdClient } from '../../../src/client/client.js';

const [count, secret] = process.argv.slice(2);
const client = new TaskdClient();
const results = await Promise.all(
  Array.from({ length: Number(count) }, async (_, i) => {
    const { id } = await client.runs.submit('mail', { processor: 'double', arguments: `${secret}${i} ` });
    const run = await client.runs.result(id, 60_000);
    return run.state === 'SUCCEEDED' && run.value === `${secret}${i} ${secret}${i} `;
  }),
);
process.stdout.write(`right: ${results.filter((isRight) => isRight).length}\n`);
await client.close();
