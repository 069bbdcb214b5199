/**
 * A shop in Python stores orders in PostgreSQL, and submits a run for each through its outbox. Every fifth transaction is
 * rolled back. The web server, two workers with relays, and taskd are killed in turns.
 */
import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { openPool, type Pool, startPostgres } from '../../../test/support/postgres.js';
import { python, withPackage } from '../../cache/python.js';
import { cleanEnvironment, freePort, root, startTaskd, WatchedProcess } from '../../support/programs.js';
import { until } from '../../support/until.js';

export const frameworks = ['fastapi', 'django'] as const;
type Framework = (typeof frameworks)[number];

const tables = { fastapi: 'taskd_outbox_runs', django: 'taskd_outbox_tasks' };
const lanes = 6;

export interface Account {
  readonly committed: number;
  readonly runs: number;
  /** One line for each order that has not exactly the runs that it should have. */
  readonly wrong: readonly string[];
}

/** A process that is started again after each kill. */
class Restarting {
  readonly #start: () => WatchedProcess | Promise<WatchedProcess>;
  #current: Promise<WatchedProcess>;

  constructor(start: () => WatchedProcess | Promise<WatchedProcess>) {
    this.#start = start;
    this.#current = Promise.resolve(start());
  }

  async ready(): Promise<this> {
    await this.#current;
    return this;
  }

  async restart(): Promise<void> {
    await this.kill();
    await (this.#current = Promise.resolve(this.#start()));
  }

  async kill(): Promise<void> {
    await (await this.#current).stop('SIGKILL');
  }
}

export class Shops {
  readonly #python: string;
  readonly #database: Awaited<ReturnType<typeof startPostgres>>;
  readonly #folder = mkdtempSync(join(tmpdir(), 'taskd-shops-'));
  readonly #environment: NodeJS.ProcessEnv;
  readonly #server: Restarting;
  readonly #client: TaskdClient;
  readonly #pools = new Map<string, Pool>();

  private constructor(python: string, database: Awaited<ReturnType<typeof startPostgres>>, ports: readonly number[]) {
    const [port, adminPort] = ports.map(String) as [string, string];
    const argv = ['standalone', '--data', join(this.#folder, 'data'), '--port', port, '--admin-port', adminPort];
    this.#python = python;
    this.#database = database;
    this.#server = new Restarting(async () => (await startTaskd(argv)).program);
    this.#client = new TaskdClient({ servers: `127.0.0.1:${port}`, logger: silentLogger });
    this.#environment = {
      ...cleanEnvironment(),
      PYTHONDONTWRITEBYTECODE: '',
      PYTHONPYCACHEPREFIX: join(this.#folder, 'bytecode'),
      TASKD_HTTP: `http://127.0.0.1:${adminPort}`,
      SHOP_DATABASE_PORT: String(database.port),
    };
  }

  static async open(): Promise<Shops> {
    const installed = await withPackage(python, ['requirements-shops.txt']);
    const shops = new Shops(installed, await startPostgres(), [await freePort(), await freePort()]);
    try {
      await shops.#server.ready();
      for (const framework of frameworks) {
        await shops.#pool('postgres').query(`CREATE DATABASE ${framework}`);
        await shops.#execute(framework, 'set-up');
      }
    } catch (error) {
      await shops.close();
      throw error;
    }
    return shops;
  }

  async load(framework: Framework, transactions: number, kills: number): Promise<Account> {
    const port = await freePort();
    const spawned = (...argv: string[]): Restarting =>
      new Restarting(
        () => new WatchedProcess(argv[0]!, spawn(this.#python, argvOf(framework, argv), { env: this.#environment })),
      );
    const processes = [spawned('work'), spawned('serve', String(port)), spawned('work')];
    const victims = [...processes, this.#server];
    const pool = this.#pool(framework);
    try {
      const killEvery = Math.floor(transactions / (kills + 1));
      let [last, killed] = [0, 0];
      const lane = async (): Promise<void> => {
        for (let number = ++last; number <= transactions; number = ++last) {
          // The other lanes go on meanwhile.
          if (number % killEvery === 0 && killed < kills) await victims[killed++ % victims.length]!.restart();
          const url = `http://127.0.0.1:${port}/orders/${number}?rolls_back=${number % 5 === 0}`;
          await until(`order ${number} is answered`, async () => (await fetch(url, { method: 'POST' })).ok);
        }
      };
      await Promise.all(Array.from({ length: lanes }, lane));
      await until(
        'the outbox is empty',
        async () => (await pool.query(`SELECT FROM ${tables[framework]}`)).rows.length === 0,
      );
      const unfinished = { app: framework, states: ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'] } as const;
      await until('all runs have ended', async () => (await this.#client.runs.count(unfinished)).total === 0);
      return await this.#account(framework, transactions);
    } finally {
      await Promise.all(processes.map((each) => each.kill()));
    }
  }

  /** Lets one relay submit a backlog of so many rows. */
  async relay(rows: number): Promise<{ readonly cpuSeconds: number; readonly seconds: number }> {
    const [, cpuSeconds, seconds] = /^relayed (\S+) (\S+)/m.exec(
      await this.#execute('fastapi', 'relay', String(rows)),
    )!;
    return { cpuSeconds: Number(cpuSeconds), seconds: Number(seconds) };
  }

  async close(): Promise<void> {
    await Promise.all([this.#client.close(), ...Array.from(this.#pools.values(), (pool) => pool.end())]);
    await Promise.allSettled([this.#server.kill(), this.#database.stop()]);
    rmSync(this.#folder, { recursive: true, force: true });
  }

  /** The result of each run is the number of its order. */
  async #account(framework: Framework, transactions: number): Promise<Account> {
    const { rows } = await this.#pool(framework).query('SELECT number FROM orders');
    const committed = new Set(rows.map(({ number }) => number));
    const counts = new Array<number>(transactions + 1).fill(0);
    const wrong: string[] = [];
    let runs = 0;
    for await (const { id, state, value } of this.#client.runs.search({ app: framework })) {
      runs++;
      if (state === 'SUCCEEDED') counts[value as number]!++;
      else wrong.push(`run ${id} is ${state}`);
    }
    for (let number = 1; number <= transactions; number++) {
      const [isCommitted, count] = [committed.has(number), counts[number]];
      if (isCommitted !== (number % 5 !== 0) || count !== Number(isCommitted))
        wrong.push(`order ${number} is ${isCommitted ? 'committed' : 'not committed'}, and has ${count} runs`);
    }
    return { committed: committed.size, runs, wrong };
  }

  #pool(name: string): Pool {
    if (!this.#pools.has(name))
      this.#pools.set(name, openPool(`postgresql://test@127.0.0.1:${this.#database.port}/${name}`));
    return this.#pools.get(name)!;
  }

  async #execute(framework: Framework, ...argv: string[]): Promise<string> {
    return (await promisify(execFile)(this.#python, argvOf(framework, argv), { env: this.#environment })).stdout;
  }
}

function argvOf(framework: Framework, argv: readonly string[]): string[] {
  return [join(root, 'scripts', 'e2e', 'outbox', `${framework}_shop.py`), ...argv];
}
