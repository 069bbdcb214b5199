import { once } from 'node:events';
import { startServer } from 'taskd/server';
import { startAssistant } from './assistant.mjs';
import { startProvider } from './fake-provider.mjs';

const server = await startServer({ data: process.env.DATA ?? './data' });
const provider = await startProvider({ wordMs: 300 });
const assistant = await startAssistant({
  servers: server.servers,
  port: Number(process.env.PORT ?? 3000),
  providerUrl: provider.url,
  sendWebhook: (tenant, { document, event }) => console.log(`webhook for ${tenant}: ${document} ${event}`),
});
console.log(`the assistant is at ${assistant.url}, and taskd at ${server.servers}`);

await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
await assistant.close();
provider.close();
await server.close();
