/**
 * Runs a real Kafka on loopback, from the jars in Maven Central. Downloads them once, to scripts/peers/kafka/jars. Each
 * node is both a broker and a controller.
 */
import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { copyMavenJars } from '../../cache/maven.js';
import { freePort, isListening, root } from '../../support/programs.js';

const peer = join(root, 'scripts', 'peers', 'kafka');
const jars = join(peer, 'jars');
export const kafkaClassPath: string = `${jars}/*`;
const run = promisify(execFile);
const startMs = 120_000;

export interface LocalKafkaOptions {
  readonly nodes: number;
  /** If true, the JVM starts sooner, but runs slower. */
  readonly isBrief?: boolean;
  /** Further listeners of the first node, at `localhost`: their security protocol, by name. */
  readonly listeners?: Readonly<Record<string, string>>;
  readonly properties?: Readonly<Record<string, string>>;
  /** A folder with further Java classes, such as a topic policy. */
  readonly classes?: string;
  /** Further options of the JVM. */
  readonly javaOptions?: readonly string[];
  /** Further arguments for formatting a node's folder. */
  readonly formatWith?: readonly string[];
}

/** Returns why Kafka can't run on this machine, or undefined if it can. */
export function kafkaProblem(): string | undefined {
  const version = /version "(\d+)/.exec(spawnSync('java', ['-version'], { encoding: 'utf8' }).stderr ?? '')?.[1];
  const remedy = 'apt-get install openjdk-17-jre-headless maven';
  if (!(Number(version) >= 25)) return `there is no Java 25 or later: ${remedy}`;
  return existsSync(jars) || spawnSync('mvn', ['-v']).status === 0 ? undefined : `there is no Maven: ${remedy}`;
}

export function fetchJars(): Promise<void> {
  return copyMavenJars(peer);
}

export class KafkaNode {
  readonly id: number;
  readonly port: number;
  /** The folder with the node's records. */
  readonly dataFolder: string;
  readonly #folder: string;
  readonly #java: readonly string[];
  #process: ChildProcess | undefined;

  constructor(id: number, port: number, folder: string, { isBrief, classes, javaOptions = [] }: LocalKafkaOptions) {
    this.id = id;
    this.port = port;
    this.dataFolder = join(folder, 'data');
    this.#folder = folder;
    const compiler = isBrief ? ['-XX:TieredStopAtLevel=1'] : [];
    const classPath = classes === undefined ? kafkaClassPath : kafkaClassPath + delimiter + classes;
    this.#java = ['-Xmx1g', '-XX:+UseSerialGC', ...compiler, ...javaOptions, '-cp', classPath];
  }

  async format(properties: Readonly<Record<string, string | number>>, more: readonly string[]): Promise<void> {
    const file = join(this.#folder, 'server.properties');
    mkdirSync(this.#folder);
    const all = Object.entries({ ...properties, 'node.id': this.id, 'log.dirs': this.dataFolder });
    writeFileSync(file, all.map(([name, value]) => `${name}=${value}\n`).join(''));
    await run('java', [
      ...this.#java,
      'kafka.tools.StorageTool',
      'format',
      '-t',
      'taskdLocalKafka0000000',
      '-c',
      file,
      ...more,
    ]);
  }

  /** Resolves when the node accepts connections. In a cluster, that needs a majority of the nodes. */
  async start(): Promise<void> {
    const output = join(this.#folder, 'output.txt');
    const file = openSync(output, 'a');
    const argv = [...this.#java, 'kafka.Kafka', join(this.#folder, 'server.properties')];
    const child = spawn('java', argv, { stdio: ['ignore', file, file] });
    this.#process = child;
    for (const endMs = performance.now() + startMs; !(await isListening(this.port)); await sleep(100)) {
      if (child.exitCode === null && performance.now() < endMs) continue;
      throw new Error(`Kafka's node ${this.id} did not start:\n${readFileSync(output, 'utf8').slice(-2_000)}`);
    }
  }

  get pid(): number {
    return this.#process?.pid ?? -1;
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.kill(signal);
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const child = this.#process;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    child.kill(signal);
    await once(child, 'exit');
  }
}

export class LocalKafka {
  readonly nodes: KafkaNode[] = [];
  /** The ports of `LocalKafkaOptions.listeners`. */
  readonly ports: Record<string, number> = {};
  readonly #folder = mkdtempSync(join(tmpdir(), 'taskd-kafka-'));

  /** The nodes are killed when this process exits. */
  static async start(options: LocalKafkaOptions): Promise<LocalKafka> {
    await fetchJars();
    const kafka = new LocalKafka();
    process.once('exit', () => kafka.#remove());
    await kafka.#start(options);
    return kafka;
  }

  /** The value for `--log`. */
  url(prefix = 'taskd'): string {
    const servers = this.nodes.map(({ port }) => `127.0.0.1:${port}`).join(',');
    return `kafka://${servers}/${prefix}?replicas=${this.nodes.length}`;
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
    this.#remove();
  }

  async #start(options: LocalKafkaOptions): Promise<void> {
    const { nodes, listeners = {}, properties = {}, formatWith = [] } = options;
    const controllers: number[] = [];
    for (let id = 0; id < nodes; id++) {
      this.nodes.push(new KafkaNode(id, await freePort(), join(this.#folder, String(id)), options));
      controllers.push(await freePort());
    }
    for (const name of Object.keys(listeners)) this.ports[name] = await freePort();
    const protocols = { CLIENTS: 'PLAINTEXT', CONTROLLER: 'PLAINTEXT', ...listeners };
    const common = {
      'process.roles': 'broker,controller',
      'controller.quorum.voters': controllers.map((port, id) => `${id}@127.0.0.1:${port}`).join(','),
      'controller.listener.names': 'CONTROLLER',
      'inter.broker.listener.name': 'CLIENTS',
      'listener.security.protocol.map': Object.entries(protocols)
        .map((pair) => pair.join(':'))
        .join(','),
      'log.cleaner.dedupe.buffer.size': 2 ** 21,
      // The settings of docs/operate/kafka.md for a quick change of leader.
      'broker.session.timeout.ms': 1_500,
      'broker.heartbeat.interval.ms': 300,
      'controller.quorum.fetch.timeout.ms': 1_000,
      'controller.quorum.election.timeout.ms': 500,
      ...properties,
    };
    await Promise.all(
      this.nodes.map(async (node) => {
        const ports = { CLIENTS: node.port, CONTROLLER: controllers[node.id], ...(node.id === 0 ? this.ports : {}) };
        const all = Object.entries(ports).map(
          ([name, port]) => `${name}://${name in listeners ? 'localhost' : '127.0.0.1'}:${port}`,
        );
        await node.format({ ...common, listeners: all.join(',') }, formatWith);
        await node.start();
      }),
    );
  }

  #remove(): void {
    for (const node of this.nodes) node.signal('SIGKILL');
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
