/** Sends and receives the awkward values in Node.js. clients/python/tests/awkward_values.py does the same in Python. */
import { inspect, isDeepStrictEqual } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import { z } from 'zod';
import { silentLogger } from '../../../src/base/logger.js';
import { json, TaskdClient } from '../../../src/client/client.js';
import { type TaskContext, task, Worker } from '../../../src/worker/worker.js';
import type { Arrival, Row, Trip } from './trips.js';

export const topic = 'values';

// biome-ignore lint/suspicious/noExplicitAny: the table holds values and schemas of all types
const evaluate = (source: string): any => new Function('z', `return ${source}`)(z);

const codec = { encode: serialize, decode: deserialize };
/** A codec belongs to an app. */
const appOf = ({ mode }: Trip): string => (mode === 'codec' ? 'coded' : 'values');

/** The clients and workers for one row. Each row has its own, because they limit how many warnings they give. */
export class NodeSide {
  readonly warnings: string[] = [];
  readonly #row: Row;
  readonly #value: unknown;
  readonly #clients: Record<string, TaskdClient>;
  readonly #workers: Worker[];

  constructor(servers: string[], row: Row, trips: readonly Trip[]) {
    this.#row = row;
    this.#value = row.node && evaluate(row.node);
    const logger = { ...silentLogger, warn: (_: object, message: string) => this.warnings.push(message) };
    const options = (app: string) => ({ servers, logger, ...(app === 'coded' && { codec }) });
    const own = trips.filter(({ worker, way }) => worker === 'node' && way !== 'record');
    const apps = [...new Set(trips.map(appOf))];
    this.#clients = Object.fromEntries(apps.map((app) => [app, new TaskdClient(options(app))]));
    this.#workers = [...new Set(own.map(appOf))].map((app) => {
      const tasks = own.filter((trip) => appOf(trip) === app).map((trip) => this.#task(trip));
      return new Worker({ ...options(app), tasks });
    });
  }

  async start(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.start()));
  }

  async close(): Promise<void> {
    await Promise.all([
      ...this.#workers.map((each) => each.stop()),
      ...Object.values(this.#clients).map((each) => each.close()),
    ]);
  }

  /** Acts as the trip's client. */
  travel(trip: Trip): Promise<Arrival> {
    return this.#travel(trip).catch((error: Error) => ({ error: error.message }));
  }

  async #travel(trip: Trip): Promise<Arrival> {
    const { key, way } = trip;
    const client = this.#clients[appOf(trip)]!;
    const declared = this.#task(trip);
    const start = { box: null };
    if (way === 'record') return this.#judge(trip, await this.#throughTopic(client, trip));
    if (way === 'arguments') return (await client.run(declared, { box: this.#box(trip) })) as Arrival;
    if (way === 'step') return (await client.run(declared, start)) as Arrival;
    if (way === 'signal') {
      const { id } = await client.signal(declared, start, key, this.#box(trip));
      return (await resultOf(client, id)).value as Arrival;
    }
    const { id } = await client.submit(declared, start);
    if (way === 'reply') {
      const [reply] = await Promise.all([client.runs.ask(id, key, null).catch(() => {}), resultOf(client, id)]);
      return this.#judge(trip, reply);
    }
    const run = await resultOf(client, id);
    if (way === 'result') return this.#judge(trip, run.value);
    if (way === 'status') return this.#judge(trip, (await client.runs.get(id)).status);
    for await (const event of client.runs.watch(id)) if (event.type === 'output') return this.#judge(trip, event.value);
    throw new Error('no output');
  }

  async #throughTopic(client: TaskdClient, trip: Trip): Promise<unknown> {
    const value = trip.from === 'foreign' ? `{"${trip.key}":${this.#row.foreign}}` : json(this.#box(trip));
    const { offset } = await client.producer().send(topic, { value });
    let box: unknown;
    await client.consumer({ topics: [topic], stopAtEnd: true }).run((record) => {
      if (record.offset === offset) box = record.json();
    });
    return box;
  }

  #task(trip: Trip) {
    const { key, way, mode } = trip;
    const schema = z.object({ [key]: evaluate(this.#row.schema ?? 'z.any()') });
    const run = async ({ box }: { box: unknown }, context: TaskContext): Promise<unknown> => {
      if (way === 'arguments') return this.#judge(trip, box);
      if (way === 'signal') return this.#judge(trip, (await context.waitFor(key)).value);
      if (way === 'step') return this.#judge(trip, await context.step(key, () => this.#box(trip)));
      if (way === 'reply') return (await context.waitFor(key)).reply(this.#box(trip));
      if (way === 'status') return context.setStatus(this.#box(trip));
      return way === 'output' ? context.emit(this.#box(trip)) : this.#box(trip);
    };
    const typed = { arguments: { schema: z.object({ box: schema }) }, signal: { signals: { [key]: schema } } };
    const types: object = (mode === 'typed' && (way === 'arguments' || way === 'signal') && typed[way]) || {};
    return task({ app: appOf(trip), name: key, idempotencyKey: () => key, retry: { attemptsMax: 1 }, ...types, run });
  }

  #box({ key }: Trip): object {
    return { [key]: this.#value };
  }

  #judge({ key, mode }: Trip, box: unknown): Arrival {
    const got = (box as Record<string, unknown>)[key];
    if (got === undefined) return { is: 'changed', shown: 'nothing' };
    // What a codec itself changes is not taskd's doing.
    const sent = mode === 'codec' ? deserialize(serialize(this.#value)) : this.#value;
    const shown = inspect(got);
    // Two invalid dates are not equal.
    const isSame = isDeepStrictEqual(got, sent) || (got instanceof Date && shown === inspect(sent));
    if (this.#row.node !== undefined && isSame) return { is: 'equal', shown };
    if (isDeepStrictEqual(got, this.#row.becomes)) return { is: 'as allowed', shown };
    return { is: isDeepStrictEqual(got, this.#row.declared) ? 'as declared' : 'changed', shown };
  }
}

async function resultOf(client: TaskdClient, id: string) {
  const run = await client.runs.result(id);
  if (run.state !== 'SUCCEEDED') throw new Error(run.error);
  return run;
}
