// Stands in for the provider of a model. It answers a prompt by repeating it, word by word.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';

export async function startProvider({ wordMs }) {
  const provider = {
    /** The path and the body of each request. */
    calls: [],
    /** If set, the next request gets 429 with this many seconds in Retry-After. */
    retryAfter: undefined,
    /** Resolves when the provider may send the next word. */
    nextWord: () => setTimeout(wordMs),
  };
  const server = createServer(async (request, response) => {
    const body = await json(request);
    provider.calls.push({ path: request.url, body });
    if (provider.retryAfter !== undefined) {
      response.writeHead(429, { 'retry-after': provider.retryAfter });
      provider.retryAfter = undefined;
    } else if (request.url === '/embed') {
      response.write(JSON.stringify(body.texts.map((text) => (text.trim() === '' ? null : [text.length]))));
    } else {
      for (const word of body.prompt.split(/(?= )/)) {
        response.write(word);
        await provider.nextWord();
      }
    }
    response.end();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return Object.assign(provider, { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close() });
}
