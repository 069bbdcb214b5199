import type { Logger } from '../../src/base/logger.js';
import { type ClientIdentity, type DialShare, dial, type RpcConnection } from '../../src/net/rpc/connection.js';
import { type NodeIdentity, RpcServer } from '../../src/net/rpc/server.js';
import { RpcStats } from '../../src/net/rpc/stats.js';
import { Ticker } from '../../src/net/transport/ticker.js';
import type { Clock } from '../../src/runtime/clock.js';
import type { Address } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../src/runtime/runtime.js';

export interface LogLine {
  readonly level: string;
  readonly fields: Record<string, unknown>;
  readonly message: string;
}

export class MemoryLogger implements Logger {
  readonly lines: LogLine[] = [];

  debug(fields: object, message: string): void {
    this.#add('debug', fields, message);
  }
  info(fields: object, message: string): void {
    this.#add('info', fields, message);
  }
  warn(fields: object, message: string): void {
    this.#add('warn', fields, message);
  }
  error(fields: object, message: string): void {
    this.#add('error', fields, message);
  }
  child(): Logger {
    return this;
  }
  #add(level: string, fields: object, message: string): void {
    this.lines.push({ level, fields: fields as Record<string, unknown>, message });
  }
}

/** Creates a promise (`wait`) and the function that resolves it (`done`). */
export function signal(): { readonly wait: Promise<void>; readonly done: () => void } {
  let done: () => void = () => {};
  const wait = new Promise<void>((resolve) => {
    done = resolve;
  });
  return { wait, done };
}

export interface Pair {
  readonly runtime: Runtime;
  readonly server: RpcServer;
  readonly serverLog: MemoryLogger;
  readonly address: Address;
  readonly client: RpcConnection;
  readonly share: DialShare;
}

export const identity: NodeIdentity = { nodeId: 'node-1', incarnation: 7, roles: ['broker'], clusterId: 'cluster-1' };
export const tester: ClientIdentity = { clientId: 'tester', kind: 'client' };

/** Starts a server with these handlers on a loopback address. */
export async function openServer(
  t: { teardown(callback: () => void): void },
  handlers: (server: RpcServer) => void,
  clock?: Clock,
): Promise<{ runtime: Runtime; server: RpcServer; serverLog: MemoryLogger; address: Address }> {
  const serverLog = new MemoryLogger();
  const runtime = { ...nodeRuntime(serverLog), ...(clock && { clock }) };
  const server = new RpcServer(runtime, identity);
  handlers(server);
  const address = await server.listen({ host: '127.0.0.1', port: 0 });
  t.teardown(() => server.close());
  return { runtime, server, serverLog, address };
}

/** Starts a server and connects to it. Both are closed when the test ends. */
export async function openPair(
  t: { teardown(callback: () => void): void },
  handlers: (server: RpcServer) => void,
): Promise<Pair> {
  const opened = await openServer(t, handlers);
  const share = { ticker: new Ticker(opened.runtime.clock), stats: new RpcStats() };
  const client = await dial(opened.runtime, opened.address, tester, 5_000, share);
  t.teardown(() => client.close());
  return { ...opened, client, share };
}
