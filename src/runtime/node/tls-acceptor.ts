/**
 * Accepts connections with and without TLS on one port. The first byte shows whether a client uses TLS. Plaintext
 * connections are accepted so that the server can send these clients a readable error.
 *
 * A client has `helloDeadlineMs` to send its first byte, and the same time again to finish the handshake. Its
 * ClientHello may be at most `preHelloBytesMax` bytes. If more than `preHelloConnectionsMax` handshakes are pending,
 * the server finds the host with the most pending handshakes and drops its oldest one. Each host is also limited to
 * `hostConnectionsMax` connections, pending or established.
 *
 * A handshake blocks the event loop for milliseconds. So handshakes start one at a time, round-robin by host, and
 * established connections are served between them.
 */
import type { Socket } from 'node:net';
import * as tls from 'node:tls';
import { helloDeadlineMs, preHelloBytesMax, preHelloConnectionsMax } from '../../base/limits.js';
import type { Logger } from '../../base/logger.js';
import { ByHost } from '../by-host.js';
import type { ServerIdentity, TlsIdentity } from '../net.js';
import { alpnProtocols, clusterServerName, refusedServerName } from './tls-client.js';

/** The first byte of a TLS handshake. */
const handshakeByte = 0x16;
/** Bytes needed to read the ClientHello's length: record header (5), message type (1) and length field (3). */
const helloStartBytes = 9;
/** Minimum interval between warnings of the same kind. */
const logMs = 1_000;
/** Pause between two handshakes. */
const handshakePauseMs = 1;
const failedHandshake = 'a TLS handshake failed';

export class TlsAcceptor {
  readonly #logger: Logger;
  readonly #hostConnectionsMax: number;
  readonly #accepted: (socket: Socket) => void;
  readonly #server: tls.Server;
  /** All open sockets. */
  readonly #open = new ByHost<Socket>();
  /** Sockets that haven't finished the handshake. */
  readonly #pending = new ByHost<Socket>();
  /** Pending sockets whose handshake waits for its turn. */
  readonly #queued = new ByHost<Socket>();
  #isPausing = false;
  /**
   * Callbacks to run when a handshake ends. Keyed by peer address, because the TLS server reports a different socket
   * object than the one it was given.
   */
  readonly #settle = new Map<string, () => void>();
  readonly #loggedMs = new Map<string, number>();
  /**
   * TLS context for the cluster's certificate, which is the one signed by the cluster's certificate authority. Set only
   * if the operator has supplied another certificate, which is then the server's default. Otherwise the cluster's
   * certificate is the default, and needs no separate context.
   */
  #cluster: tls.SecureContext | undefined;

  /**
   * `accepted` gets the `TLSSocket` of each completed handshake, and the plain socket of each client that doesn't use
   * TLS. `protocols` are the names for ALPN.
   */
  constructor(
    identity: ServerIdentity,
    logger: Logger,
    hostConnectionsMax: number,
    accepted: (socket: Socket) => void,
    protocols: string[] = alpnProtocols,
  ) {
    this.#logger = logger;
    this.#hostConnectionsMax = hostConnectionsMax;
    this.#accepted = accepted;
    this.#server = tls.createServer({
      SNICallback: (name, choose) => choose(null, name === clusterServerName ? this.#cluster : undefined),
      ALPNProtocols: protocols,
      handshakeTimeout: helloDeadlineMs,
      pauseOnConnect: true,
    });
    this.renew(identity);
    this.#server.on('secureConnection', (socket) => {
      this.#settle.get(peerOf(socket))?.();
      if ((socket as tls.TLSSocket & { servername?: string }).servername === refusedServerName) {
        const reason =
          "the client doesn't trust this server's certificate: check ca=… at the end of the client's connection string, and the clocks of both machines";
        this.#warn('a client refused this server', socket.remoteAddress, reason);
        socket.destroy();
        return;
      }
      socket.allowHalfOpen = true;
      accepted(socket);
    });
    this.#server.on('tlsClientError', (error, socket) => {
      // The address is missing if the client has disconnected. `#awaitFirstBytes` logs that case.
      if (socket.remoteAddress !== undefined) this.#warn(failedHandshake, socket.remoteAddress, error.message);
      // Node.js leaves the socket open after a handshake timeout.
      socket.destroy();
    });
  }

  /** Replaces the certificates used for new connections. */
  renew(identity: ServerIdentity): void {
    const { own } = identity;
    this.#cluster = own === undefined ? undefined : tls.createSecureContext(contextOf(identity));
    this.#server.setSecureContext(contextOf(own ?? identity));
  }

  take(socket: Socket): void {
    socket.on('error', ignore);
    const host = socket.remoteAddress;
    // Undefined if the client has already disconnected.
    if (host === undefined) {
      socket.destroy();
      return;
    }
    const count = this.#open.add(host, socket);
    socket.once('close', () => this.#open.delete(host, socket));
    if (count > this.#hostConnectionsMax) {
      const reason = `one host may have at most ${this.#hostConnectionsMax} connections (hostConnectionsMax)`;
      this.#warn('a connection was refused', host, reason);
      socket.resetAndDestroy();
      return;
    }
    this.#awaitFirstBytes(host, socket);
  }

  /** Waits for the client's first bytes, which show whether it uses TLS. */
  #awaitFirstBytes(host: string, socket: Socket): void {
    const peer = peerOf(socket);
    const timeout = setTimeout(() => {
      this.#warn('a connection was cut', host, `it sent nothing for ${helloDeadlineMs} ms (helloDeadlineMs)`);
      socket.destroy();
    }, helloDeadlineMs);
    const settle = (): void => {
      clearTimeout(timeout);
      this.#pending.delete(host, socket);
      this.#queued.delete(host, socket);
      if (this.#settle.get(peer) === settle) this.#settle.delete(peer);
    };
    socket.once('close', settle);
    this.#pending.add(host, socket);
    this.#settle.set(peer, settle);
    this.#makeRoom();
    const left = (): unknown => socket.destroy();
    socket.once('end', left);
    let start: Buffer = Buffer.alloc(0);
    const read = (): void => {
      const chunk = socket.read() as Buffer | null;
      if (chunk === null) return;
      start = start.length === 0 ? chunk : Buffer.concat([start, chunk]);
      const isTls = start[0] === handshakeByte;
      if (isTls && start.length < helloStartBytes) return;
      clearTimeout(timeout); // From here on, the TLS server or the caller enforces its own deadline.
      socket.off('readable', read).off('end', left);
      if (isTls && start.readUIntBE(helloStartBytes - 3, 3) > preHelloBytesMax) {
        this.#warn(failedHandshake, host, `its hello is longer than ${preHelloBytesMax} bytes (preHelloBytesMax)`);
        socket.destroy();
        return;
      }
      socket.unshift(start);
      if (isTls) {
        // If the client closes its side during the handshake, close ours too: there is no answer left to send to it.
        socket.allowHalfOpen = false;
        socket.prependOnceListener('close', () => {
          if (this.#settle.get(peer) === settle) this.#warn(failedHandshake, host, 'the client left mid-handshake');
        });
        this.#queued.add(host, socket);
        if (!this.#isPausing) this.#startHandshake();
        return;
      }
      settle();
      socket.off('error', ignore);
      socket.pause();
      this.#accepted(socket);
    };
    socket.on('readable', read);
  }

  readonly #startHandshake = (): void => {
    const socket = this.#queued.shift();
    this.#isPausing = socket !== undefined;
    if (socket === undefined) return;
    if (!socket.destroyed) this.#server.emit('connection', socket);
    // Node.js runs the handshake only after this callback has returned. A timer that started now would run out during
    // the handshake, and there would be no pause. So start the timer later, with `setImmediate`.
    setImmediate(() => setTimeout(this.#startHandshake, handshakePauseMs));
  };

  #makeRoom(): void {
    if (this.#pending.size <= preHelloConnectionsMax) return;
    const reason = `${preHelloConnectionsMax} other connections have not finished their TLS handshake (preHelloConnectionsMax)`;
    const socket = this.#pending.surplus();
    if (socket === undefined) return;
    this.#warn('a connection was cut', socket.remoteAddress, reason);
    this.#settle.get(peerOf(socket))?.();
    socket.destroy();
  }

  #warn(message: string, host: string | undefined, reason: string): void {
    const nowMs = performance.now();
    if (nowMs - (this.#loggedMs.get(message) ?? Number.NEGATIVE_INFINITY) < logMs) return;
    this.#loggedMs.set(message, nowMs);
    this.#logger.warn({ peer: host, reason }, message);
  }
}

function ignore(): void {}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

function contextOf({ certificate, key }: TlsIdentity): tls.SecureContextOptions {
  return { cert: certificate, key, minVersion: 'TLSv1.3' };
}
