import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { Hosts, launcherFor } from '../e2e/hosts/hosts.js';
import { kafkaProblem, LocalKafka } from '../e2e/kafka/local-kafka.js';
import { Program, root, runProgram, startTaskd, type Taskd } from '../support/programs.js';

/**
 * `hosts`: one process per role, each on its own host, with TLS and tokens. Needs a network namespace, see `Hosts`.
 * `kafka`: one standalone process with its log on three Kafka nodes.
 */
export type Shape = 'standalone' | 'roles' | 'hosts' | 'kafka';

/** How to start a server again. */
interface Command {
  readonly argv: readonly string[];
  readonly environment: Record<string, string>;
  readonly launcher: readonly string[];
}

/** The servers of the demo: one standalone process, or one process per role. */
export class Cluster {
  readonly #folder: string;
  readonly #shape: Shape;
  #hosts: Hosts | undefined;
  #kafka: LocalKafka | undefined;
  #processes: Taskd[] = [];
  readonly #commands: Command[] = [];
  #servers = '';

  constructor(folder: string, shape: Shape) {
    this.#folder = folder;
    this.#shape = shape;
  }

  get names(): string {
    return this.#processes.length === 1 ? 'the server' : 'the name server, the broker and the scheduler';
  }

  /** The value of `--log`, if the log is on Kafka. */
  get kafkaUrl(): string | undefined {
    return this.#kafka?.url();
  }

  get pids(): string {
    return this.#processes.map(({ program }) => program.pid).join(', ');
  }

  /** The address or connection string for clients and workers. */
  get servers(): string {
    return this.#servers;
  }

  async start(): Promise<void> {
    const data = join(this.#folder, 'data');
    const names = join(this.#folder, 'names');
    if (this.#shape === 'standalone') {
      const { listen } = await this.#add(['standalone', '--data', data], '127.0.0.1:0');
      this.#servers = listen;
    } else if (this.#shape === 'kafka') {
      const problem = kafkaProblem();
      if (problem !== undefined) throw new Error(problem);
      this.#kafka = await LocalKafka.start({ nodes: 3, isBrief: true });
      const { listen } = await this.#add(['standalone', '--data', data, '--log', this.#kafka.url()], '127.0.0.1:0');
      this.#servers = listen;
    } else if (this.#shape === 'roles') {
      const { listen } = await this.#add(['--role=nameserver', '--data', names], '127.0.0.1:0');
      const nameServers = ['--name-servers', listen];
      await this.#add(['--role=broker', '--data', data, ...nameServers], '127.0.0.1:0');
      await this.#add(['--role=scheduler', ...nameServers], '127.0.0.1:0');
      this.#servers = listen;
    } else {
      this.#hosts = new Hosts();
      const { program } = await this.#addHost('names', ['--role=nameserver', '--data', names, '--print-tokens=on']);
      const [, TASKD_JOIN = ''] = /TASKD_JOIN='(.*)'/.exec(program.lastLines.join('\n')) ?? [];
      await this.#addHost('broker', ['--role=broker', '--data', data], { TASKD_JOIN });
      await this.#addHost('scheduler', ['--role=scheduler'], { TASKD_JOIN });
      const add = ['tokens', 'add', 'demo', '--manage', 'demo', '--work', 'demo'];
      const { out, err } = await runProgram('taskctl', add, { environment: { TASKD_DATA: names } });
      const [line] = /taskd:[^\s']+/.exec(out) ?? [];
      if (line === undefined) throw new Error(`no token was issued: ${err}`);
      this.#servers = line;
    }
  }

  /** Prepares a host for a worker if the servers have hosts of their own. Returns the command that runs it there. */
  place(worker: string): readonly string[] {
    if (this.#hosts === undefined) return [];
    this.#hosts.add(worker);
    return launcherFor(worker);
  }

  /** Kills every process with `kill -9` and starts it again with the same arguments. */
  async killAndRestart(): Promise<void> {
    await Promise.all(this.#processes.map(({ program }) => program.stop('SIGKILL')));
    this.#processes = await Promise.all(this.#commands.map(start));
  }

  /** Stops all processes gracefully, the name server last. True if every process ended with exit code 0. */
  async stop(): Promise<boolean> {
    let isGood = true;
    for (const { program } of [...this.#processes].reverse()) {
      const { code } = await program.stop('SIGTERM');
      if (code !== 0) isGood = false;
    }
    return isGood;
  }

  kill(): void {
    for (const { program } of this.#processes) if (program.isRunning) program.process.kill('SIGKILL');
    for (const node of this.#kafka?.nodes ?? []) node.signal('SIGKILL');
  }

  #addHost(host: string, argv: string[], environment: Record<string, string> = {}): Promise<Taskd> {
    const address = this.#hosts!.add(host);
    return this.#add(argv, `${address}:7400`, environment, launcherFor(host));
  }

  /** Starts a server. After a restart it uses the port that was chosen now. */
  async #add(
    argv: readonly string[],
    listen: string,
    environment: Record<string, string> = {},
    launcher: readonly string[] = [],
  ): Promise<Taskd> {
    const common = [...argv, '--admin-port', '0', '--log-format', 'json'];
    const taskd = await start({ argv: [...common, '--listen', listen], environment, launcher });
    this.#processes.push(taskd);
    this.#commands.push({ argv: [...common, '--listen', taskd.listen], environment, launcher });
    return taskd;
  }
}

function start({ argv, environment, launcher }: Command): Promise<Taskd> {
  return startTaskd(argv, environment, undefined, launcher);
}

/** The worker processes of the demo. */
export class WorkerFleet {
  readonly #cluster: Cluster;
  readonly #files: string;
  readonly #folder: string;
  readonly programs: Map<string, Program> = new Map<string, Program>();

  /** `files`: the folder whose files are inspected. `folder`: where the workers record their starts. */
  constructor(cluster: Cluster, files: string, folder: string) {
    this.#cluster = cluster;
    this.#files = files;
    this.#folder = join(folder, 'starts');
    mkdirSync(this.#folder);
  }

  get startsFolder(): string {
    return this.#folder;
  }

  /** Starts a worker and waits until it is ready. */
  async add(name: string): Promise<Program> {
    const script = join(root, 'build', 'scripts', 'demo', 'worker.js');
    const argv = [name, this.#cluster.servers, this.#files, join(this.#folder, name)];
    const program = new Program(name, script, argv, {}, this.#cluster.place(name));
    this.programs.set(name, program);
    await program.waitFor('it worked', (line) => (line === 'working' ? true : undefined));
    return program;
  }

  async stop(): Promise<void> {
    await Promise.all([...this.programs.values()].map((program) => program.stop('SIGTERM')));
  }

  kill(): void {
    for (const program of this.programs.values()) if (program.isRunning) program.process.kill('SIGKILL');
  }
}
