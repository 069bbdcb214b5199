import { once } from 'node:events';

/** Answers `/readyz` with 200 or 503. Without `host`, listens on all addresses. Resolves with a function that closes it. */
export async function serveReadiness(
  port: number,
  host: string | undefined,
  isReady: () => boolean,
): Promise<() => void> {
  // An import would load HTTP at the start of every worker.
  const { createServer } = process.getBuiltinModule('node:http');
  const server = createServer(({ url = '' }, response) => {
    response.setHeader('content-type', 'text/plain');
    if (url.split('?', 1)[0] !== '/readyz') response.writeHead(404).end('not found: ask for /readyz\n');
    else if (isReady()) response.writeHead(200).end('ready\n');
    else response.writeHead(503).end('not ready\n');
  });
  await once(server.listen(port, host), 'listening');
  // A connection that can't be accepted fails one probe. It must not end the process.
  server.on('error', () => {});
  return () => server.close().closeAllConnections();
}
