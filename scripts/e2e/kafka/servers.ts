/** Servers of taskd on Kafka. Each is a name server and a scheduler, and keeps its ports when it restarts. */
import { join } from 'node:path';
import { locateApp } from '../../bench/scheduler-failover.js';
import { freePort, type Program } from '../../support/programs.js';
import { until } from '../../support/until.js';
import type { Part } from './part.js';

export class Server {
  readonly name: string;
  readonly port: number;
  readonly #adminPort: number;
  readonly #part: Part;
  #argv: readonly string[] = [];
  #program: Program | undefined;

  static async create(part: Part, name: string): Promise<Server> {
    return new Server(part, name, await freePort(), await freePort());
  }

  constructor(part: Part, name: string, port: number, adminPort: number) {
    this.#part = part;
    this.name = name;
    this.port = port;
    this.#adminPort = adminPort;
  }

  get listen(): string {
    return `127.0.0.1:${this.port}`;
  }

  get http(): string {
    return `http://127.0.0.1:${this.#adminPort}`;
  }

  get program(): Program {
    return this.#program!;
  }

  /** Doesn't wait until the server is ready. Without `argv`, uses the arguments of the last start. */
  start(argv: readonly string[] = this.#argv): void {
    this.#argv = argv;
    const ports = ['--listen', this.listen, '--admin-port', String(this.#adminPort)];
    this.#program = this.#part.taskd(this.name, [...argv, ...ports, '--log-format', 'json']);
  }

  /** Starts this server as a member of the cluster with these name servers and this prefix. */
  join(nameServers: readonly Server[], prefix: string = this.#part.name): void {
    this.start([
      ...['--role=nameserver,scheduler', '--log', this.#part.kafka.url(prefix)],
      ...['--name-servers', nameServers.map(({ listen }) => listen).join(',')],
      ...['--data', join(this.#part.folder, this.name)],
    ]);
  }

  /** Asks `/readyz`. Rejects if the server doesn't answer. */
  async isReady(): Promise<boolean> {
    const response = await fetch(`${this.http}/readyz`, { signal: AbortSignal.timeout(5_000) });
    await response.text();
    return response.ok;
  }

  /** Resolves with the time until the server was ready. */
  async ready(): Promise<number> {
    const ms = await until(`${this.name} is ready`, () => !this.program.isRunning || this.isReady());
    if (!this.program.isRunning) throw new Error(`${this.name} ended before it was ready`);
    return ms;
  }
}

/** Resolves when all servers are ready. */
export async function startServers(part: Part, count: number): Promise<Server[]> {
  const servers: Server[] = [];
  for (let i = 1; i <= count; i++) servers.push(await Server.create(part, `scheduler-${i}`));
  for (const server of servers) server.join(servers);
  await Promise.all(servers.map((server) => server.ready()));
  return servers;
}

/** Waits until all of `servers` name the same one of them as the owner of the app's shard. */
export async function findOwner(servers: readonly Server[], app: string): Promise<{ owner: Server; shard: number }> {
  let owner: Server | undefined;
  let shard = 0;
  await until(`the schedulers agree on the owner of ${app}`, async () => {
    const answers = await Promise.all(servers.map(({ listen }) => locateApp(listen, app)));
    shard = answers[0]!.shard;
    owner = servers.find(({ port }) => answers.every((answer) => answer.owner?.port === port));
    return owner !== undefined;
  });
  return { owner: owner!, shard };
}
