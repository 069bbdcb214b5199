/** Three servers with all roles, each on its own host. They are set up as docs/operate/replicas.md describes. */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { NameServerClient } from '../../../src/admin/operations/name-servers.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import type { ClusterHealth } from '../../../src/link/health/cluster-health.js';
import { type Program, root, runProgram } from '../../support/programs.js';
import { Hosts } from '../hosts/hosts.js';

export const ids: readonly number[] = [1, 2, 3];
const healMs = 60_000;

export class ThreeServers {
  /** The variables that the first server has printed. */
  readonly printed: Record<string, string> = {};
  /** The built clone whose `taskd` is started next. */
  tree: string;
  readonly #folder: string;
  readonly #hosts = new Hosts();
  readonly #addresses = ids.map((id) => `${this.#hosts.add(`host${id}`)}:7400`);
  readonly #programs = new Map<number, Program>();
  /** The servers that have not reported that they are ready. */
  readonly #starting = new Set<number>();

  constructor(folder: string, tree: string = root) {
    this.#folder = folder;
    this.tree = tree;
  }

  dataOf(id: number): string {
    return join(this.#folder, `data${id}`);
  }

  /** Starts server 1 as a single broker, and waits until it is ready. */
  async startAlone(): Promise<void> {
    await this.#spawn(1, []).waitFor('it was ready', (line) => line.includes('taskd is ready') || undefined);
  }

  /** Starts server 1 with an empty folder, and waits for the line with which the others join. */
  async found(): Promise<void> {
    await this.start(1).waitFor('it printed TASKD_JOIN', (line) => line.includes('TASKD_JOIN') || undefined);
  }

  start(id: number, flags: readonly string[] = []): Program {
    return this.#spawn(id, ['--brokers', this.#addresses.join(), ...flags]);
  }

  program(id: number): Program {
    return this.#programs.get(id)!;
  }

  cut(id: number, isCut: boolean): void {
    this.#hosts.cut(`host${id}`, isCut);
  }

  /** Issues a token, and returns its connection string. */
  async token(name: string, ...rights: string[]): Promise<string> {
    return this.taskctl('tokens', 'add', name, ...rights);
  }

  /** Issues a token, and returns an HTTP string that names all servers. */
  async httpToken(name: string, ...rights: string[]): Promise<string> {
    const hosts = this.#addresses.join().replaceAll(':7400', ':7401');
    return (await this.token(name, ...rights, '--http')).replace(/@[^/#]*/, `@${hosts}`);
  }

  /** Resolves with the output. Rejects unless the command succeeds. */
  async taskctl(...argv: string[]): Promise<string> {
    const { code, out, err } = await runProgram('taskctl', argv, { environment: { TASKD_SERVER: this.#admin } });
    if (code !== 0) throw new Error(`taskctl ${argv.join(' ')} ended with ${code}: ${out}${err}`);
    return out.trim();
  }

  /** Waits until the cluster is healthy and all servers are ready. Returns the leader's id. */
  async healthy(): Promise<number> {
    let seen: unknown;
    for (const endMs = performance.now() + healMs; performance.now() < endMs; await sleep(250)) {
      const ended = ids.find((id) => !this.program(id).isRunning);
      if (ended !== undefined) throw new Error(`server ${ended} has ended: ${this.program(ended).lastLines.at(-1)}`);
      if (this.#starting.size > 0) continue;
      const health = await this.#health().catch((error: Error) => error);
      seen = health instanceof Error ? health : health.problems;
      if (health instanceof Error || health.kind !== 'replicated' || health.problems.length > 0) continue;
      return health.brokers.find(({ role }) => role === 'leader')!.id;
    }
    throw new Error(`the cluster did not heal: ${seen}; starting: ${[...this.#starting]}`);
  }

  async kill(): Promise<void> {
    await Promise.all([...this.#programs.values()].map((program) => program.stop('SIGKILL')));
  }

  async #health(): Promise<ClusterHealth> {
    const names = new NameServerClient(parseServers(this.#admin));
    return names.brokers.health().finally(() => names.close());
  }

  /** The connection string for `taskctl` on the first server's machine, with that machine's address. */
  get #admin(): string {
    const stored = readFileSync(join(this.dataOf(1), 'security', 'admin'), 'utf8');
    return stored.trim().replace('127.0.0.1:7400', this.#addresses[0]!);
  }

  #spawn(id: number, more: readonly string[]): Program {
    const argv = [
      '--role=nameserver,broker,scheduler',
      ...['--listen', '0.0.0.0:7400', '--advertise', this.#addresses[id - 1]!, '--data', this.dataOf(id)],
      // All hosts have the same host name.
      ...['--node-id', `server${id}`, '--admin-listen', '0.0.0.0:7401', ...more],
    ];
    const environment = id === 1 ? { TASKD_PRINT_TOKENS: 'on' } : { TASKD_JOIN: this.printed['TASKD_JOIN']! };
    const program = this.#hosts.start(`host${id}`, join(this.tree, 'bin', 'taskd.cjs'), argv, environment);
    this.#programs.set(id, program);
    this.#starting.add(id);
    const note = (line: string): undefined => {
      const [, name, value] = /export (\w+)='(.*)'/.exec(line) ?? [];
      if (name !== undefined) this.printed[name] = value!;
      else appendFileSync(join(this.#folder, `server${id}.log`), `${line}\n`);
      if (line.includes('taskd is ready')) this.#starting.delete(id);
    };
    program.waitFor('it was stopped', note).catch(() => {});
    return program;
  }
}
