import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { pipeline } from 'node:stream/promises';

export interface LossyProxy {
  readonly port: number;
  close(): void;
}

/** Forwards to a port of 127.0.0.1. Before each answer, `isLost` gets the latest requests, and can break the connection. */
export async function lossyProxy(port: number, isLost: (requests: string) => Promise<boolean>): Promise<LossyProxy> {
  const proxy = createServer({ noDelay: true }, (worker) => {
    const server = connect({ port, host: '127.0.0.1', noDelay: true });
    let requests = '';
    worker.on('data', (bytes) => (requests = requests.slice(-4_096) + bytes.toString('latin1')));
    async function* kept(answers: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
      for await (const bytes of answers) {
        if (await isLost(requests)) throw new Error('the answer is lost');
        yield bytes;
      }
    }
    Promise.all([pipeline(worker, server), pipeline(server, kept, worker)]).catch(() => {
      worker.destroy();
      server.destroy();
    });
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  return { port: (proxy.address() as AddressInfo).port, close: () => void proxy.close() };
}
