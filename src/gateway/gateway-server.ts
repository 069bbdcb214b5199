/** The HTTP server that executors take for XXL-JOB's admin. It checks the token and the limits before any call counts. */

import { createHash, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { addCount } from '../base/counts.js';
import type { Clock } from '../runtime/clock.js';
import type { AccountCheck, Address } from '../runtime/net.js';
import { endsOf } from '../runtime/node/accounts/local-users.js';
import { admitBody, createHttpServer } from '../runtime/node/http-server.js';
import type { Warnings } from './warnings.js';
import {
  type Callback,
  callbackIn,
  callbackListIn,
  type Dialect,
  dialectOf,
  failure,
  parseJson,
  type Registration,
  registrationIn,
  success,
  tokenHeader,
} from './wire.js';

const MIB = 1024 * 1024;
const connectionsMax = 4_096;
/** One host can't take all connections. Many executors may share its address, but each call is short. */
const hostConnectionsMax = 512;
const bodyBytesMax = 16 * MIB;
const tooLarge = `the body has more than ${bodyBytesMax} bytes: let the handlers return shorter messages`;
/** Limit for the bodies of all requests in progress. Small ones are exempt, so that large ones can't lock them out. */
const allBodiesBytesMax = 128 * MIB;
const smallBodyBytes = 16 * 1024;
const callbacksMax = 10_000;
/** How long a stopping gateway waits for the calls in progress. */
const closeMsMax = 3_000;

/** The executor gets the message of a rejection, and repeats its call later or at another gateway. */
export interface AdminCalls {
  register(registration: Registration, dialect: Dialect): Promise<void>;
  remove(registration: Registration): void;
  /** Resolves when all reports are on disk. If it rejects, the connection is closed without an answer. */
  callbacks(callbacks: readonly Callback[], peer: string, dialect: Dialect): Promise<void>;
}

export class GatewayServer {
  readonly #clock: Clock;
  readonly #calls: AdminCalls;
  readonly #warnings: Warnings;
  readonly #token: string;
  readonly #tokenDigest: Buffer | undefined;
  readonly #accounts: AccountCheck | undefined;
  readonly #server: Server;
  readonly #connections = new Map<string, number>();
  #bodiesBytes = 0;

  /** An empty `token` admits every caller that `accounts` admits. */
  constructor(clock: Clock, calls: AdminCalls, token: string, warnings: Warnings, accounts?: AccountCheck) {
    this.#accounts = accounts;
    this.#clock = clock;
    this.#calls = calls;
    this.#warnings = warnings;
    this.#token = token;
    this.#tokenDigest = token === '' ? undefined : digestOf(token);
    const limits = { headersTimeout: 5_000, requestTimeout: 10_000, connectionsCheckingInterval: 1_000 };
    this.#server = createHttpServer(limits, async (request, response) => {
      const problem = await this.#answer(request);
      if (request.socket.destroyed) return;
      // Executors expect the status 200 for errors too, and pyxxl accepts no other fields.
      response.writeHead(200, { 'content-type': 'application/json', connection: 'close' });
      response.end(JSON.stringify({ code: problem === undefined ? success : failure, msg: problem ?? null }));
    });
    this.#server.maxConnections = connectionsMax;
    this.#server.on('drop', (peer) => warnings.warn('too many connections', peer?.remoteAddress ?? ''));
    this.#server.on('connection', (socket) => {
      const peer = socket.remoteAddress ?? '';
      socket.once('close', () => addCount(this.#connections, peer, -1));
      if (addCount(this.#connections, peer, 1) <= hostConnectionsMax) return;
      warnings.warn('too many connections', peer);
      socket.destroy();
    });
  }

  /** Resolves with the bound address. On failure, rejects with the operating system's error. */
  async listen({ host, port }: Address): Promise<Address> {
    await new Promise<void>((resolve, reject) => this.#server.on('error', reject).listen(port, host, resolve));
    return { host, port: (this.#server.address() as AddressInfo).port };
  }

  async close(): Promise<void> {
    const timer = this.#clock.timer(closeMsMax, () => this.#server.closeAllConnections());
    await new Promise((resolve) => this.#server.close(resolve));
    timer.cancel();
  }

  /** Resolves with the reason if the call has failed. */
  async #answer(request: IncomingMessage): Promise<string | undefined> {
    const peer = request.socket.remoteAddress ?? '';
    // Each connection has only one call.
    const refusal = await this.#accounts?.refusal(endsOf(request.socket));
    if (refusal !== undefined) return refusal.message;
    if (!this.#isAdmitted(request)) {
      this.#warnings.warn('a call has a wrong access token: give the executor the value of TASKD_XXL_TOKEN', peer);
      return "the access token is wrong: it must equal the gateway's TASKD_XXL_TOKEN";
    }
    // Executors put their configured prefix, such as /xxl-job-admin, before the path.
    const call = /\/api\/(registry|registryRemove|callback)$/.exec(request.url ?? '')?.[1];
    const held = { bytes: 0 };
    try {
      if (call === undefined || request.method !== 'POST') {
        throw new Error('this gateway serves only POST of /api/registry, /api/registryRemove and /api/callback');
      }
      // The token may be a part of an appname or address, which must stay as it is.
      const body = parseJson(await this.#read(request, held), call === 'callback' ? this.#token : '');
      await this.#perform(call, body, peer, request);
      return undefined;
    } catch (error) {
      const { message } = error as Error;
      this.#warnings.warn(`a call of ${call ?? 'an unknown path'} was refused`, peer, { error: message });
      return message;
    } finally {
      this.#bodiesBytes -= held.bytes;
    }
  }

  #isAdmitted({ headers }: IncomingMessage): boolean {
    // Without a token, a web page could call a gateway on its visitor's machine. Browsers send `Origin` with each POST.
    if (this.#tokenDigest === undefined) return headers.origin === undefined;
    return timingSafeEqual(digestOf(String(headers[tokenHeader] ?? '')), this.#tokenDigest);
  }

  async #read(request: IncomingMessage, held: { bytes: number }): Promise<string> {
    if (!admitBody(request, bodyBytesMax)) throw new Error(tooLarge);
    const chunks: Buffer[] = [];
    for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      held.bytes += chunk.length;
      this.#bodiesBytes += chunk.length;
      if (held.bytes > bodyBytesMax) throw new Error(tooLarge);
      if (held.bytes > smallBodyBytes && this.#bodiesBytes > allBodiesBytesMax) {
        throw new Error('the gateway is reading too many large bodies: repeat the call');
      }
      chunks.push(chunk);
    }
    return Buffer.concat(chunks).toString();
  }

  async #perform(call: string, body: unknown, peer: string, { socket, headers }: IncomingMessage): Promise<void> {
    const dialect = dialectOf(headers);
    if (call === 'callback') {
      const list = callbackListIn(body);
      if (list === undefined || list.length > callbacksMax) {
        throw new Error(`the body must be a JSON array of at most ${callbacksMax} callbacks`);
      }
      const callbacks = list.flatMap((entry) => callbackIn(entry) ?? []);
      // Accept the rest: the executor would repeat a refused batch for ever.
      if (callbacks.length < list.length)
        this.#warnings.warn('a callback lacks its logId or code, and is ignored', peer);
      return this.#calls.callbacks(callbacks, peer, dialect).catch((error: unknown) => {
        // pyxxl repeats a callback only after a broken connection. After a refusal, it reports a success as a failure.
        socket.destroy();
        throw error;
      });
    }
    const registration = registrationIn(body);
    if (registration === undefined) {
      throw new Error('the body must be JSON with registryGroup "EXECUTOR", registryKey and registryValue');
    }
    return call === 'registry' ? this.#calls.register(registration, dialect) : this.#calls.remove(registration);
  }
}

/** Digests have the same length, which a comparison in constant time needs. */
function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}
