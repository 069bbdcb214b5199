/**
 * `npm run e2e -- pools [--full] [--three] [LOAD...]`: sends many large requests at once to servers with a limit of
 * 256 MiB. Each load gets new servers. They must stay alive, keep their own pages (RssAnon) below the limit, and cancel a
 * run meanwhile. With `--full`, waiting runs first fill the memory budget.
 */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { TaskdClient } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import { Worker } from '../../src/worker/worker.js';
import { freePort, startTaskd } from '../support/programs.js';

const limitMib = 256;
const times = <T>(count: number, work: (i: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length: count }, (_, i) => work(i)));
const text = (bytes: number): string => randomBytes(bytes / 2).toString('hex');
const submission = (value: unknown): Buffer => Buffer.from(JSON.stringify({ processor: 'p', arguments: value }));

class Rig {
  /** How often each status or error code was the answer. */
  readonly answers: Record<string, number> = {};
  readonly client: TaskdClient;
  readonly #servers: string[];
  readonly #port: number;

  constructor(servers: string[], port: number) {
    this.#servers = servers;
    this.#port = port;
    this.client = new TaskdClient({ servers });
  }

  /** A body in an array is sent without its length. */
  async ask(path: string, body?: Buffer | [Buffer] | string): Promise<string> {
    const options = { method: body === undefined ? 'GET' : 'POST', headers: { 'content-type': 'application/json' } };
    const sent = request(`http://127.0.0.1:${this.#port}/api/v1${path}`, { ...options, agent: false });
    if (Array.isArray(body)) sent.write(body[0]);
    sent.on('error', () => {}).end(Array.isArray(body) ? undefined : body);
    const [answer] = await once(sent, 'response');
    const json = Buffer.concat(await answer.toArray()).toString();
    this.#count(answer.statusCode < 400 ? answer.statusCode : JSON.parse(json).error.code);
    return json;
  }

  submit(count: number, body: Buffer, path = ''): Promise<unknown> {
    return times(count, () => this.ask(`/apps/a/runs${path}`, body));
  }

  /** Sends the beginning of a request, and then neither writes nor reads for a while. */
  async stall(line: string, headers = '', body = ''): Promise<void> {
    const socket = connect(this.#port, '127.0.0.1').on('error', () => {});
    await once(socket, 'connect');
    socket.write(`${line} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\n${headers}\r\n${body}`);
    await sleep(8_000);
    socket.destroy();
  }

  /** Gives each call of `work` its own connections. */
  clients(count: number, work: (client: TaskdClient) => Promise<unknown>): Promise<unknown> {
    return times(count, async () => {
      const client = new TaskdClient({ servers: this.#servers });
      await work(client).finally(() => client.close());
      this.#count('done');
    });
  }

  async waiting(count: number, bytes: number): Promise<string[]> {
    const run = { processor: 'p', arguments: text(bytes) };
    const ids: string[] = [];
    while (ids.length < count) ids.push((await this.client.runs.submit('a', run)).id);
    return ids;
  }

  async execute(ids: readonly string[], p: () => unknown): Promise<void> {
    const worker = new Worker({ servers: this.#servers, app: 'a', slots: 50, processors: { p } });
    await worker.start();
    for (const id of ids) await this.client.runs.result(id);
    await worker.stop();
  }

  async workOverHttp(workers: number, slots: number, result: string): Promise<void> {
    await times(workers, async () => {
      const { id } = JSON.parse(await this.ask('/apps/a/workers', JSON.stringify({ processors: ['p'], slots })));
      if (id === undefined) return;
      const running: number[] = [];
      for (let takes = 0; takes < 20 && running.length < slots; takes++) {
        const { runs = [] } = JSON.parse(
          await this.ask(`/workers/${id}/take`, JSON.stringify({ running, waitMs: 1_000 })),
        );
        for (const { leaseToken } of runs) running.push(leaseToken);
      }
      for (const leaseToken of running)
        await this.ask(`/workers/${id}/reports`, JSON.stringify({ leaseToken, result }));
    });
  }

  async fill(): Promise<void> {
    for (let round = 0; round < 400; round++) {
      const runs = Array.from({ length: 5_000 }, () => ({ processor: 'p', idempotencyKey: text(120) }));
      if ((await outcomesOf(this.client.runs.submitMany('backlog', runs))).some(({ status }) => status === 'rejected'))
        return;
    }
    throw new Error('no run was refused for lack of memory');
  }

  #count(answer: string | number): void {
    this.answers[answer] = (this.answers[answer] ?? 0) + 1;
  }
}

/** Each prepares its data, and returns the load itself. */
const loads: Record<string, (rig: Rig) => Promise<() => Promise<unknown>>> = {
  bodies: async (rig) => {
    const bodies = Array.from({ length: 24 }, () => submission(text(10e6)));
    return () => times(24, (i) => rig.submit(1, bodies[i]!));
  },
  oversized: async (rig) => () => rig.submit(4, submission(text(60e6))),
  medium: async (rig) => () => rig.submit(300, submission(text(900e3))),
  small: async (rig) => () => rig.submit(500, submission(text(60e3))),
  chunked: async (rig) => {
    const body = submission(text(5e6));
    return () => times(40, () => rig.ask('/apps/a/runs', [body]));
  },
  values: async (rig) => () => rig.submit(20, submission(Array(340_000).fill({}))),
  many: async (rig) => {
    const runs = Array(10_000).fill({ processor: 'p', arguments: { to: 'someone' } });
    return () => rig.submit(20, Buffer.from(JSON.stringify({ runs })), '/many');
  },
  stalled: async (rig) => async () => {
    const begun = ' '.repeat(1_100_000);
    const stalled = times(200, () => rig.stall('POST /api/v1/apps/a/runs', 'content-length: 10000000\r\n', begun));
    await Promise.all([stalled, sleep(500).then(() => rig.submit(4, submission(text(2e6))))]);
  },
  answers: async (rig) => {
    const [[large], [medium]] = [await rig.waiting(1, 40e6), await rig.waiting(1, 900e3)];
    return () => times(200, (i) => rig.ask(`/runs/${i < 3 ? large : medium}`).then(() => {}));
  },
  searches: async (rig) => {
    await rig.execute(await rig.waiting(400, 60e3), () => text(60e3));
    return () => times(30, () => rig.ask('/runs?app=a&limit=1000').then(() => {}));
  },
  steps: async (rig) => {
    await rig.waiting(1, 2);
    return async () => {
      const { id } = JSON.parse(await rig.ask('/apps/a/workers', '{"processors":["p"],"steps":true}'));
      const [{ leaseToken }] = JSON.parse(await rig.ask(`/workers/${id}/take`, '{}')).runs;
      for (let i = 0; i < 30; i++)
        await rig.ask(`/workers/${id}/steps`, JSON.stringify({ leaseToken, name: `s${i}`, result: text(6e6) }));
    };
  },
  streams: async (rig) => {
    const ids = await rig.waiting(30, 2);
    return async () => {
      const readers = times(100, () => rig.stall('GET /api/v1/apps/a/events'));
      await Promise.all([readers, sleep(1_000).then(() => rig.execute(ids, () => text(900e3)))]);
    };
  },
  leases: async (rig) => rig.waiting(300, 900e3).then(() => () => rig.workOverHttp(3, 100, '')),
  reports: async (rig) => rig.waiting(12, 2).then(() => () => rig.workOverHttp(12, 1, text(10e6))),
  artifacts: async (rig) => () =>
    rig.clients(30, async ({ artifacts }) =>
      artifacts.read('a', (await artifacts.putBytes('a', randomBytes(6e6))).digest),
    ),
  records: async (rig) => {
    await rig.client.topics.create('t', { partitions: 8 });
    const value = randomBytes(3e6);
    return async () => {
      await rig.clients(40, (client) => client.producer().send('t', { value }));
      await times(24, (i) => rig.ask(`/topics/t/records?partition=${i % 8}`).then(() => {}));
    };
  },
};

/** Resolves with true if the servers have passed. */
async function play(name: string, count: number, isFull: boolean): Promise<boolean> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-pools-'));
  const [servers, ports] = [
    await times(count, async () => `127.0.0.1:${await freePort()}`),
    await times(count, () => freePort()),
  ];
  const roles = count > 1 ? ['--role=nameserver,broker,scheduler', '--brokers', servers.join()] : ['standalone'];
  const programs = await times(count, async (i) => {
    const places = ['--listen', servers[i]!, '--admin-port', `${ports[i]}`, '--data', join(folder, `${i}`)];
    // In a container, Node.js takes half of the limit for its heap.
    const environment = { NODE_OPTIONS: `--max-old-space-size=${limitMib / 2}` };
    return (await startTaskd([...roles, ...places, '--memory-max', `${limitMib}MiB`], environment)).program;
  });
  const mibOf = (pid: number): number =>
    Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) >> 10;
  const nowMib = (): number =>
    Math.max(
      ...programs.map(({ process, pid }) => ((process.exitCode ?? process.signalCode) === null ? mibOf(pid) : 0)),
    );
  let peakMib = 0;
  const sampling: NodeJS.Timeout = setInterval(() => (peakMib = Math.max(peakMib, nowMib())), 10);
  const rig = new Rig(servers, ports[0]!);
  const measure = async (): Promise<string> => {
    const { id } = await rig.client.runs.submit('other', { processor: 'p' });
    await rig.ask(`/runs/${id}`);
    const load = await loads[name]!(rig);
    if (isFull) await rig.fill();
    const [beforeMib, beganMs] = [nowMib(), performance.now()];
    const [cancelled] = await Promise.all([sleep(500).then(() => rig.ask(`/runs/${id}/cancel`, '{}')), load()]);
    const refusals = Object.keys(rig.answers).filter((code) => !/^(2..|done|BUSY|TOO_LARGE|STORAGE_FULL)$/.test(code));
    if (refusals.length > 0) throw new Error(`requests have failed with ${refusals}`);
    if (!cancelled.includes('CANCELLED')) throw new Error(`a cancel was answered with ${cancelled}`);
    const cpuNs = Number.parseInt(readFileSync(`/proc/${programs[0]!.pid}/schedstat`, 'utf8'), 10);
    return `${beforeMib} MiB before, ${Math.round((performance.now() - beganMs) / 1_000)} s, CPU ${Math.round(cpuNs / 1e9)} s`;
  };
  const deaths = programs.map(({ exited, lastLines }) => exited.then(() => new Error(lastLines.join('\n'))));
  const outcome = await Promise.race([measure().catch((error: Error) => error), ...deaths]);
  clearInterval(sampling);
  await rig.client.close();
  for (const program of programs) await program.stop('SIGKILL');
  rmSync(folder, { recursive: true });
  const hasPassed = typeof outcome === 'string' && peakMib < limitMib;
  process.stdout.write(
    `${hasPassed ? 'ok  ' : 'FAIL'} ${name}: peak ${peakMib} MiB, ${outcome}, ${JSON.stringify(rig.answers)}\n`,
  );
  return hasPassed;
}

const { values, positionals } = parseArgs({
  options: { full: { type: 'boolean' }, three: { type: 'boolean' } },
  allowPositionals: true,
});
if (process.platform !== 'linux' || positionals.some((name) => !(name in loads))) {
  process.stderr.write(`e2e pools: this needs Linux, and knows the loads ${Object.keys(loads).join(', ')}\n`);
  process.exit(2);
}
let hasFailed = false;
for (const name of positionals.length > 0 ? positionals : Object.keys(loads)) {
  if (!(await play(name, values.three ? 3 : 1, values.full === true))) hasFailed = true;
}
// The clients of a server that has died would keep trying for minutes.
process.exit(Number(hasFailed));
