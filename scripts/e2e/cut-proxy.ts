import { connect, createServer, type Server, type Socket } from 'node:net';

/**
 * A TCP proxy to a port on 127.0.0.1 that can simulate a network partition. During a cut, connections stay open, but no
 * data passes. Afterwards the delayed data arrives, like a TCP retransmission. New connections wait, too.
 */
export class CutProxy {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  /** Actions delayed until the end of the cut. */
  #waiting: (() => void)[] = [];
  #isCut = false;

  private constructor(server: Server) {
    this.#server = server;
  }

  static start(port: number): Promise<CutProxy> {
    return new Promise((resolve, reject) => {
      const server = createServer((socket) => {
        const join = (): void => {
          if (!socket.destroyed) proxy.#join(socket, connect({ port, host: '127.0.0.1' }));
        };
        socket.on('error', () => socket.destroy());
        if (proxy.#isCut) proxy.#waiting.push(join);
        else join();
      });
      const proxy = new CutProxy(server);
      server.once('error', reject);
      server.listen(0, '127.0.0.1', () => resolve(proxy));
    });
  }

  /** `host:port` of the proxy. */
  get listen(): string {
    const address = this.#server.address();
    return `127.0.0.1:${typeof address === 'object' && address !== null ? address.port : 0}`;
  }

  cut(isCut: boolean): void {
    this.#isCut = isCut;
    for (const socket of this.#sockets) {
      if (isCut) socket.pause();
      else socket.resume();
    }
    if (isCut) return;
    for (const act of this.#waiting.splice(0)) act();
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #join(a: Socket, b: Socket): void {
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      this.#sockets.add(from);
      from.setNoDelay();
      from.on('data', (chunk) => to.write(chunk));
      from.on('error', () => from.destroy());
      from.on('close', () => {
        this.#sockets.delete(from);
        // During a cut, the other end can't notice the close.
        if (this.#isCut) this.#waiting.push(() => to.destroy());
        else to.destroy();
      });
      if (this.#isCut) from.pause();
    }
  }
}
