/** Runs several name servers, each in its own process, for benchmarks and end-to-end tests. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../src/base/logger.js';
import { Connections } from '../../src/net/rpc/connections.js';
import type { taskd } from '../../src/net/wire/generated/messages.js';
import { listNodes } from '../../src/net/wire/methods.js';
import { type Address, parseAddress } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { CutProxy } from '../e2e/cut-proxy.js';
import { freePort, startTaskd, type Taskd } from './programs.js';

const pollMs = 20;

export interface NameServersOptions {
  /** Connect the name servers through proxies, to simulate network partitions. */
  readonly isCuttable?: boolean;
}

export class NameServers {
  /** Addresses of the name servers, as `host:port`. */
  readonly listens: readonly string[];
  readonly #folder: string;
  readonly #running: (Taskd | undefined)[];
  /** The proxies between the name servers: `#proxies[from][to]`. */
  readonly #proxies: readonly (readonly (CutProxy | undefined)[])[];
  readonly #connections = new Connections(nodeRuntime(silentLogger), { clientId: 'watcher', kind: 'client' });

  private constructor(
    listens: readonly string[],
    folder: string,
    proxies: readonly (readonly (CutProxy | undefined)[])[],
  ) {
    this.listens = listens;
    this.#folder = folder;
    this.#proxies = proxies;
    this.#running = listens.map(() => undefined);
  }

  /** Starts a cluster of `count` name servers. Resolves when all of them serve. */
  static async start(count: number, { isCuttable = false }: NameServersOptions = {}): Promise<NameServers> {
    const ports: number[] = [];
    for (let i = 0; i < count; i++) ports.push(await freePort());
    const proxies = ports.map(() => ports.map((): CutProxy | undefined => undefined));
    for (let from = 0; isCuttable && from < count; from++) {
      for (let to = 0; to < count; to++) if (from !== to) proxies[from]![to] = await CutProxy.start(ports[to]!);
    }
    const folder = mkdtempSync(join(tmpdir(), 'taskd-names-'));
    const servers = new NameServers(
      ports.map((port) => `127.0.0.1:${port}`),
      folder,
      proxies,
    );
    try {
      await Promise.all(ports.map((_, i) => servers.run(i)));
      for (let i = 0; i < count; i++) await servers.ready(i);
    } catch (error) {
      await servers.close();
      throw error;
    }
    return servers;
  }

  get addresses(): Address[] {
    return this.listens.map((listen) => parseAddress(listen)!);
  }

  pid(i: number): number {
    return this.#running[i]?.program.pid ?? -1;
  }

  get pids(): number[] {
    return this.listens.map((_, i) => this.pid(i));
  }

  /** Starts a name server that is not running. Use `ready` to wait until it serves. */
  async run(i: number): Promise<void> {
    const others = this.listens
      .map((listen, to) => this.#proxies[i]![to]?.listen ?? listen)
      .filter((_, to) => to !== i);
    const argv = ['--role=nameserver', '--node-id', `names-${i}`, '--listen', this.listens[i]!, '--admin-port', '0'];
    const rest = ['--name-servers', others.join(','), '--data', join(this.#folder, String(i)), '--log-format', 'json'];
    this.#running[i] = await startTaskd([...argv, ...rest]);
  }

  /** Resolves when the name server serves and is connected to all others. */
  async ready(i: number): Promise<taskd.NodesResponse> {
    for (;;) {
      const nodes = await this.nodes(i).catch(() => undefined);
      if (nodes?.ready && !nodes.frozen && nodes.peers.every(({ connected }) => connected)) return nodes;
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
  }

  /** The status of the cluster, as reported by this name server. */
  async nodes(i: number): Promise<taskd.NodesResponse> {
    return (await this.#connections.to(this.addresses[i]!).call(listNodes, {}, { deadlineMs: 1_000 })).message;
  }

  /** Stops a name server and waits until its process has ended. */
  async stop(i: number, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    await this.#running[i]?.program.stop(signal);
    this.#running[i] = undefined;
  }

  /** Sends a signal without waiting. */
  signal(i: number, signal: NodeJS.Signals): void {
    this.#running[i]?.program.process.kill(signal);
  }

  /** Cuts a name server off from the others, or ends the cut. */
  cut(i: number, isCut: boolean): void {
    this.#proxies.forEach((row, from) => {
      row.forEach((proxy, to) => {
        if (from === i || to === i) proxy?.cut(isCut);
      });
    });
  }

  async close(): Promise<void> {
    await this.#connections.close();
    for (const each of this.#running) {
      each?.program.process.kill('SIGKILL');
      await each?.program.exited;
    }
    for (const row of this.#proxies) for (const proxy of row) proxy?.close();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
