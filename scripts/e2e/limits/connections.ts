/** Connections of the misbehaving client. They use sockets directly, without taskd's client library. */
import { connect, type Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { type ClusterEntry, parseConnectionString } from '../../../src/discovery/connection-string.js';
import { preface, prefaceBytes } from '../../../src/net/wire/preface.js';
import type { Address, Credentials } from '../../../src/runtime/net.js';
import { connectTls } from '../../../src/runtime/node/tls-client.js';
import { helloBytes } from '../../../test/support/raw-peer.js';

/** The good client has another address, so that the server sees two hosts. */
const localAddress = '127.0.0.2';
const tickMs = 50;
const dialMs = 5_000;

export class Connections {
  readonly #server: Address;
  readonly #credentials: Credentials;
  readonly #endMs: number;
  readonly #open = new Set<Socket>();
  opened = 0;

  constructor(connectionString: string, seconds: number) {
    const { servers, credentials } = parseConnectionString(connectionString) as ClusterEntry;
    this.#server = servers[0]!;
    this.#credentials = credentials!;
    this.#endMs = performance.now() + seconds * 1_000;
  }

  get isOver(): boolean {
    return performance.now() >= this.#endMs;
  }

  /** Opens `perSecond` connections a second, and keeps them until the server closes them. */
  async keepOpening(perSecond: number, open: () => Promise<unknown>): Promise<void> {
    const fromMs = performance.now();
    const count = this.opened;
    while (!this.isOver) {
      const due = ((performance.now() - fromMs) * perSecond) / 1_000;
      while (this.opened - count < due) {
        this.opened++;
        open().catch(() => {}); // The server may refuse it.
      }
      await tick();
    }
    this.close();
  }

  /**
   * Keeps `count` connections with a valid token, and calls `send` for each about 20 times a second. Connections that
   * the server has closed are replaced.
   */
  async keepSending(count: number, send: (socket: Socket, round: number) => void, reads = true): Promise<void> {
    const one = async (): Promise<void> => {
      while (!this.isOver) {
        const socket = await this.greeted(this.#credentials.token).catch(() => undefined);
        this.opened++;
        if (socket !== undefined && !reads) socket.pause();
        for (let round = 0; socket?.destroyed === false && !this.isOver; round++) {
          // Data that the server doesn't read must not fill this process's memory.
          if (socket.writableLength === 0) send(socket, round);
          await tick();
        }
        await tick();
      }
    };
    await Promise.all(Array.from({ length: count }, one));
    this.close();
  }

  /** Connects, and sends `bytes` in place of a TLS handshake. */
  async plain(bytes: Uint8Array): Promise<Socket> {
    const socket = await this.#connect();
    socket.resume();
    socket.write(bytes);
    return socket;
  }

  /** Connects by TLS. */
  async encrypted(): Promise<TLSSocket> {
    const socket = await connectTls(this.#server, this.#credentials, () => this.#connect(), dialMs);
    this.#keep(socket);
    socket.resume();
    return socket;
  }

  /** Connects by TLS and resolves after the answer to the hello. */
  async greeted(token: string = this.#credentials.token): Promise<TLSSocket> {
    const socket = await this.encrypted();
    socket.write(Buffer.concat([preface, helloBytes({ clientId: 'neighbour', kind: 'client', token })]));
    await new Promise<void>((resolve, reject) => {
      let bytes = 0;
      socket.on('data', (chunk) => {
        bytes += chunk.length;
        if (bytes > prefaceBytes) resolve();
      });
      socket.once('close', reject);
    });
    return socket;
  }

  close(): void {
    for (const socket of this.#open) socket.destroy();
  }

  #connect(): Promise<Socket> {
    return new Promise((resolve, reject) => {
      const socket = connect({ ...this.#server, localAddress });
      this.#keep(socket);
      socket.once('connect', () => resolve(socket)).once('close', reject);
    });
  }

  #keep(socket: Socket): void {
    this.#open.add(socket);
    socket.on('error', () => {});
    socket.once('close', () => this.#open.delete(socket));
  }
}

function tick(): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, tickMs);
  });
}
