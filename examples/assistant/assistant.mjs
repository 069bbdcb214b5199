import { once } from 'node:events';
import { createServer } from 'node:http';
import { TaskdClient } from 'taskd/client';
import { Worker } from 'taskd/worker';
import { app, processors } from './processors.mjs';
import { listener } from './routes.mjs';

export async function startAssistant({ servers, port, providerUrl, sendWebhook }) {
  const client = new TaskdClient({ servers });
  await client.budgets.put(app, 'tokens', { rate: { count: 10_000, perMs: 60_000 } });
  await client.budgets.put(app, 'answers', { per: 'tenant', concurrency: 2 });
  const worker = new Worker({
    servers,
    app,
    processors: processors({ client, providerUrl, sendWebhook }),
  });
  await worker.start();
  const http = createServer(listener(client));
  await once(http.listen(port, '127.0.0.1'), 'listening');

  async function close() {
    http.close();
    http.closeAllConnections();
    await worker.drain({ timeoutMs: 5_000 });
    await client.close();
  }
  return { client, url: `http://127.0.0.1:${http.address().port}`, close };
}
