import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import type { Clock } from '../../../src/runtime/clock.js';
import type { Random } from '../../../src/runtime/random.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { Loss } from '../../../src/storage/state-machine/damaged-log.js';

/** One more than there are shards, so that two apps share one. */
export const apps: readonly string[] = ['alpha', 'beta', 'gamma'];
const dayMs = 86_400_000;

export interface Task {
  readonly key: string;
  /** Attempts that fail before one succeeds. Negative: the run dies. */
  readonly failures: number;
}

function check(holds: boolean, problem: string): void {
  if (!holds) throw new Error(problem);
}

function missing(error: unknown): undefined {
  if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
  return undefined;
}

/** The model of the world `rot`: what the cluster has acknowledged to its clients. */
export class Promises {
  /** The number of runs that the repair has listed as lost, and that a scheduler has then added to the history. */
  addedLate = 0;
  readonly #random: Random;
  readonly #runs = new Map<string, { app: string; key: string; state: string }>();
  readonly #jobs = new Map<string, { app: string; name: string; key: string; shard: string; version: number }>();
  readonly #starts = new Map<string, number>();
  readonly #words = new Map<number, string>();
  readonly #artifacts = new Map<string, string>();
  readonly #shards = new Map<string, string>();
  /** The group has committed the words below this offset. */
  #committed = 0;
  #keys = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  started(run: string): void {
    this.#starts.set(run, (this.#starts.get(run) ?? 0) + 1);
  }

  async make(client: TaskdClient, clock: Clock): Promise<void> {
    const random = this.#random;
    for (const app of apps) this.#shards.set(app, (await this.#submit(client, app)).split(':')[0]!);
    await client.jobs.put(apps[0]!, 'tick', {
      processor: 'work',
      cron: '* * * * * *',
      arguments: { key: 'tick', failures: 0 },
    });
    for (let i = 0; i < 10; i++) {
      const app = apps[random.below(apps.length)]!;
      if (random.below(3) === 0) await this.#put(client, app, `job-${random.below(4)}`);
      else await this.#submit(client, app);
      await elapse(clock, random.below(100));
    }
    await client.topics.create('words', { partitions: 1, ifAbsent: true });
    const producer = client.producer();
    for (let i = 0; i < 4; i++) {
      const value = this.#key().padEnd(100, '.');
      this.#words.set((await producer.send('words', { value })).offset!, value);
    }
    // Rarely, because the levels have many partitions.
    if (random.below(12) === 0) await producer.send('words', { value: 'later', delayMs: dayMs });
    this.#committed = Math.max(...this.#words.keys()) + 1;
    await this.#consume(client, this.#committed - 1);
    const text = this.#key();
    this.#artifacts.set((await client.artifacts.putBytes(apps[0]!, Buffer.from(text))).digest, text);
  }

  /** Submits many runs in separate batches, and resolves as soon as they have ended. */
  async burst(client: TaskdClient, clock: Clock): Promise<void> {
    const submit = (): Promise<string> => this.#submit(client, apps[0]!, 'succeeds');
    await Promise.all(Array.from({ length: 30 }, (_, i) => elapse(clock, 3 * i).then(submit)));
  }

  /** While the folder is damaged, a run is refused or executed. */
  async makeMore(client: TaskdClient, clock: Clock): Promise<void> {
    await elapse(clock, 1_000);
    for (const app of apps) {
      const task = { key: this.#key(), failures: 0 };
      const run = await client.runs.submit(app, { processor: 'work', arguments: task }).catch((error: unknown) => {
        if (!isTaskdError(error)) throw error;
      });
      if (run === undefined) continue;
      const { state } = await client.runs.result(run.id, 30_000).catch(({ message }: Error) => ({ state: message }));
      check(state === 'SUCCEEDED', `the run ${run.id} was acknowledged in spite of damage, but: ${state}`);
      this.#runs.set(run.id, { app, key: task.key, state });
    }
  }

  /** `isApart`: a scheduler has kept running, and may add the true end of a lost run to the history. */
  async check(client: TaskdClient, clock: Clock, losses: readonly Loss[], isApart: boolean): Promise<void> {
    const effectOf = (kind: Loss['kind'], name: string): string =>
      losses.flatMap((loss) => (loss.kind === kind && loss.name === name ? [loss.effect] : [])).join();
    const ranges = losses.flatMap(({ name }) => {
      const match =
        /^(\d+):(\d+) to (?:\d+:(\d+)|the end)$/.exec(name) ?? /^()(\d+) to (?:(\d+)|the end) of words\/0$/.exec(name);
      return match === null ? [] : [{ shard: match[1]!, from: Number(match[2]), last: Number(match[3] ?? Infinity) }];
    });
    const isInGap = (shard: string, offset: number): boolean =>
      ranges.some((range) => range.shard === shard && offset >= range.from && offset <= range.last);
    const starts = new Map(this.#starts);
    const hasNames = losses.every(({ kind }) => kind !== 'app');
    for (const app of apps) {
      const id = await this.#submit(client, app, 'succeeds');
      check(!starts.has(id), `the id ${id} is used again`);
    }
    await elapse(clock, 500);
    for (const [id, { key, state }] of this.#runs) {
      const effect = effectOf('run', id);
      const [shard, offset] = id.split(':');
      const run = await client.runs.get(id).catch(missing);
      const isAddedLate = isApart && run?.state === state && run.endedMs > 0;
      if (effect.startsWith('is lost')) {
        if (isAddedLate) this.addedLate++;
        else check(run === undefined, `the run ${id} is listed as lost, but is ${run?.state}`);
      }
      if (effect.startsWith('has ended')) check(run?.state === state, `the run ${id} ${effect}, but is ${run?.state}`);
      if (effect !== '' || (run === undefined && isInGap(shard!, Number(offset)))) continue;
      check(run?.state === state, `the run ${id} was ${state} and isn't listed, but is ${run?.state}`);
      check(state !== 'SUCCEEDED' || Buffer.from(run!.result!).includes(key), `the run ${id} has lost its result`);
      check(Buffer.from(run!.arguments!).includes(`"${key}"`), `the run ${id} has lost its arguments`);
      check(!starts.has(id) || this.#starts.get(id) === starts.get(id), `the run ${id} has started again`);
    }
    for (const [path, { app, name, key, shard, version }] of hasNames ? this.#jobs : []) {
      const job = await client.jobs.get(app, name).catch(missing);
      const effect = effectOf('job', path);
      if (effect.startsWith('is lost')) check(job === undefined, `the job ${path} is listed as lost, but exists`);
      if (effect !== '' || isInGap(shard, version)) continue;
      check(job !== undefined, `the job ${path} is lost, but isn't listed`);
      const { value } = await client.runs.result((await client.jobs.run(app, name)).id);
      check(value === key, `the job ${path} has the arguments ${value}, not ${key}`);
    }
    const tick = hasNames ? await client.jobs.get(apps[0]!, 'tick').catch(missing) : undefined;
    if (tick !== undefined && !tick.paused) {
      await elapse(clock, 1_500);
      check((await client.jobs.get(apps[0]!, 'tick')).fires > tick.fires, 'the job tick fires no more');
    }
    for (const [digest, text] of this.#artifacts) {
      if (effectOf('artifact', digest) !== '') continue;
      check(Buffer.from(await client.artifacts.read(apps[0]!, digest)).toString() === text, `${digest} has changed`);
    }
    await this.#checkWords(client, losses, (offset) => isInGap('', offset));
  }

  async #checkWords(client: TaskdClient, losses: readonly Loss[], isLost: (offset: number) => boolean): Promise<void> {
    if ((await client.topics.describe('words').catch(missing)) === undefined) {
      const recovered = losses.filter(({ kind, name }) => kind === 'topic' && name.startsWith('recovered-'));
      const sizes = await Promise.all(recovered.map(async ({ name }) => (await this.#read(client, name)).size));
      return check(sizes.includes(this.#words.size), 'the records of the topic are in no recovered topic');
    }
    const words = await this.#read(client, 'words');
    for (const [offset, word] of this.#words) {
      check(words.get(offset) === (isLost(offset) ? undefined : word), `the word at ${offset} is ${words.get(offset)}`);
    }
    const first = await this.#consume(client, (await client.producer().send('words', { value: 'new' })).offset!);
    const mayRepeat = losses.some(({ kind, name }) => kind === 'group' || name.includes('__groups'));
    check(first >= this.#committed || mayRepeat, `the group reads the word at ${first} again`);
  }

  /** The group reads and commits the words up to the offset `last`. Returns the first offset that it has read. */
  async #consume(client: TaskdClient, last: number): Promise<number> {
    const consumer = client.consumer({
      group: 'readers',
      topics: ['words'],
      from: 'earliest',
      onDataLoss: () => 'skip',
    });
    const offsets: number[] = [];
    await new Promise<void>((resolve, reject) => {
      consumer.run(({ offset }) => void (offsets.push(offset) && offset === last && resolve())).catch(reject);
    });
    await consumer.close();
    return offsets[0]!;
  }

  async #read(client: TaskdClient, topic: string): Promise<Map<number, string>> {
    const options = { topics: [topic], from: 'earliest', stopAtEnd: true, onDataLoss: () => 'skip' as const } as const;
    const words = new Map<number, string>();
    await client.consumer(options).run(({ offset, value }) => {
      words.set(offset, Buffer.from(value!).toString());
    });
    return words;
  }

  async #put(client: TaskdClient, app: string, name: string): Promise<void> {
    const key = this.#key();
    const { version } = await client.jobs.put(app, name, {
      processor: 'work',
      cron: '0 3 1 1 *',
      arguments: { key, failures: 0 },
    });
    this.#jobs.set(`${app}/${name}`, { app, name, key, shard: this.#shards.get(app)!, version: Number(version) });
  }

  /** Resolves once the run has its lasting state. */
  async #submit(client: TaskdClient, app: string, wanted?: 'succeeds'): Promise<string> {
    const fates = ['succeeds', 'succeeds', 'fails twice', 'dies', 'waits'] as const;
    const fate = wanted ?? fates[this.#random.below(fates.length)]!;
    const key = this.#key();
    const { id } = await client.runs.submit(app, {
      processor: 'work',
      arguments: { key, failures: fate === 'dies' ? -1 : fate === 'fails twice' ? 2 : 0 },
      retry: { attemptsMax: fate === 'fails twice' ? 4 : 1 + this.#random.below(2), delaysMs: [10] },
      ...(fate === 'waits' && { delayMs: dayMs }),
    });
    const { state } = fate === 'waits' ? { state: 'SCHEDULED' } : await client.runs.result(id);
    check(wanted === undefined || state === 'SUCCEEDED', `the new run ${id} is ${state}`);
    this.#runs.set(id, { app, key, state });
    return id;
  }

  #key(): string {
    return `key-${this.#keys++}`;
  }
}
