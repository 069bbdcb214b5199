import type { Server as HttpServer, RequestListener } from 'node:http';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { helloDeadlineMs } from '../base/limits.js';
import type { Logger } from '../base/logger.js';
import { ByHost } from '../runtime/by-host.js';
import type { Address, ServerIdentity } from '../runtime/net.js';
import { createHttpServer } from '../runtime/node/http-server.js';
import { TlsAcceptor } from '../runtime/node/tls-acceptor.js';
import { startBodyDeadline } from './body-deadline.js';

const logMs = 1_000;

/**
 * The connections of the admin port. While the server has a certificate, the first byte of a connection decides between
 * HTTPS and plain HTTP, with the same limits on handshakes as on the binary port.
 */
export class AdminPort {
  readonly #listener: Server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => this.#take(socket));
  readonly #http: HttpServer;
  readonly #identity: () => ServerIdentity | undefined;
  readonly #logger: Logger;
  readonly #connectionsMax: number;
  readonly #open = new ByHost<Socket>();
  #tls: { readonly acceptor: TlsAcceptor; identity: ServerIdentity } | undefined;
  #loggedMs = Number.NEGATIVE_INFINITY;

  /**
   * `identity` is called for each new connection, so a renewed certificate is used at once. Beyond `connectionsMax`, the
   * oldest connection of the host with the most connections is closed.
   */
  constructor(
    serve: RequestListener,
    identity: () => ServerIdentity | undefined,
    logger: Logger,
    connectionsMax = 2_048,
  ) {
    this.#connectionsMax = connectionsMax;
    this.#identity = identity;
    this.#logger = logger;
    this.#http = createHttpServer(
      { headersTimeout: helloDeadlineMs, requestTimeout: 0, connectionsCheckingInterval: helloDeadlineMs },
      (request, response) => {
        startBodyDeadline(request);
        serve(request, response);
      },
    );
  }

  /** Resolves with the port number. On failure, rejects with the operating system's error. */
  listen({ host, port }: Address): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#listener.once('error', reject);
      this.#listener.listen(port, host, () => {
        this.#listener.off('error', reject);
        this.#listener.on('error', (error) => this.#warn(undefined, error.message));
        // The HTTP server has no port of its own. It enforces its timeouts only after this event.
        this.#http.emit('listening');
        resolve((this.#listener.address() as AddressInfo).port);
      });
    });
  }

  close(): void {
    this.#listener.close();
    this.#http.close();
    for (const socket of this.#open) socket.destroy();
  }

  #take(socket: Socket): void {
    const host = socket.remoteAddress ?? '';
    this.#open.add(host, socket);
    socket.once('close', () => this.#open.delete(host, socket));
    if (this.#open.size > this.#connectionsMax) this.#makeRoom();
    const acceptor = this.#acceptor();
    if (acceptor === undefined) this.#serve(socket);
    else acceptor.take(socket);
  }

  #makeRoom(): void {
    const socket = this.#open.surplus()!;
    this.#open.delete(socket.remoteAddress ?? '', socket);
    this.#warn(socket.remoteAddress, `the port has ${this.#connectionsMax} connections, and this host has the most`);
    socket.destroy();
  }

  #acceptor(): TlsAcceptor | undefined {
    const identity = this.#identity();
    if (identity === undefined) return undefined;
    this.#tls ??= {
      identity,
      acceptor: new TlsAcceptor(identity, this.#logger, Number.POSITIVE_INFINITY, (socket) => this.#serve(socket), [
        'http/1.1',
        'http/1.0',
      ]),
    };
    const used = this.#tls.identity;
    if (identity.certificate !== used.certificate || identity.own?.certificate !== used.own?.certificate) {
      this.#tls.acceptor.renew(identity);
      this.#tls.identity = identity;
    }
    return this.#tls.acceptor;
  }

  #serve(socket: Socket): void {
    this.#http.emit('connection', socket);
    socket.resume();
  }

  #warn(peer: string | undefined, reason: string): void {
    const nowMs = performance.now();
    if (nowMs - this.#loggedMs < logMs) return;
    this.#loggedMs = nowMs;
    this.#logger.warn({ peer, reason }, 'a connection to the admin port was cut');
  }
}
