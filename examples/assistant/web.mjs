import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { sendRunEvents, TaskdClient } from 'taskd/client';
import { chat } from './tasks.mjs';

const client = new TaskdClient();
const page = await readFile(new URL('page.html', import.meta.url));

// A real server would check here that the chat belongs to the user.
async function route(request, response) {
  if (request.url === '/') return response.setHeader('content-type', 'text/html').end(page);
  const id = /^\/chats\/([\w-]+)$/.exec(request.url)?.[1];
  if (id === undefined) return response.writeHead(404).end('There is no such page: open /');
  if (request.method === 'POST') {
    const { name, value, about } = await json(request);
    await client.signal(chat, { id }, name, value, { about });
    return response.end();
  }
  const run = await client.submit(chat, { id }); // starts the chat, or finds it by its key
  await sendRunEvents(client, run.id, request, response, { children: true });
}

const server = createServer((request, response) =>
  route(request, response).catch((error) => {
    const status = error instanceof SyntaxError ? 400 : { INVALID: 400, CONFLICT: 409 }[error.codeName];
    response.writeHead(status ?? 500, { 'content-type': 'text/plain' }).end(error.message);
  }),
);
server.listen(Number(process.env.PORT ?? 3000), '127.0.0.1', () => {
  console.log(`the assistant is at http://127.0.0.1:${server.address().port}`);
});
