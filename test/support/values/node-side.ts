/** Sends and receives the awkward values in Node.js. clients/python/tests/awkward_values.py does the same in Python. */
import { inspect, isDeepStrictEqual } from 'node:util';
import { deserialize, serialize } from 'node:v8';
import { z } from 'zod';
import { silentLogger } from '../../../src/base/logger.js';
import { json, TaskdClient } from '../../../src/client/client.js';
import { type TaskContext, task, Worker } from '../../../src/worker/worker.js';
import { type Arrival, field, type Row, type Trip } from './trips.js';

export const topic = 'values';

// biome-ignore lint/suspicious/noExplicitAny: the table holds values and schemas of all types
const evaluate = (source: string): any => new Function('z', `return ${source}`)(z);

const codec = { encode: serialize, decode: deserialize };
/** A codec belongs to an app. */
const appOf = ({ mode }: Trip): string => (mode === 'codec' ? 'coded' : 'values');

/** The clients and workers for one row. */
export class NodeSide {
  readonly #row: Row;
  readonly #box: object;
  readonly #clients: Record<string, TaskdClient>;
  readonly #workers: Worker[];

  constructor(servers: string[], row: Row, trips: readonly Trip[]) {
    this.#row = row;
    this.#box = { [field]: row.node && evaluate(row.node) };
    const options = (app: string) => ({ servers, logger: silentLogger, ...(app === 'coded' && { codec }) });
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
    if (way === 'arguments') return (await client.run(declared, { box: this.#box })) as Arrival;
    if (way === 'step') return (await client.run(declared, start)) as Arrival;
    if (way === 'signal') {
      const { id } = await client.signal(declared, start, key, this.#box);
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
    const value = trip.from === 'foreign' ? `{"${field}":${this.#row.foreign}}` : json(this.#box);
    const { offset } = await client.producer().send(topic, { value });
    let box: unknown;
    await client.consumer({ topics: [topic], stopAtEnd: true }).run((record) => {
      if (record.offset === offset) box = record.json();
    });
    return box;
  }

  #task(trip: Trip) {
    const { key, way, mode } = trip;
    const schema = z.object({ [field]: evaluate(this.#row.schema ?? 'z.any()') });
    const run = async ({ box }: { box: unknown }, context: TaskContext): Promise<unknown> => {
      if (way === 'arguments') return this.#judge(trip, box);
      if (way === 'signal') return this.#judge(trip, (await context.waitFor(key)).value);
      if (way === 'step') return this.#judge(trip, await context.step(key, () => this.#box));
      if (way === 'reply') return (await context.waitFor(key)).reply(this.#box);
      if (way === 'status') return context.setStatus(this.#box);
      return way === 'output' ? context.emit(this.#box) : this.#box;
    };
    const typed = { arguments: { schema: z.object({ box: schema }) }, signal: { signals: { [key]: schema } } };
    const types: object = (mode === 'typed' && (way === 'arguments' || way === 'signal') && typed[way]) || {};
    return task({ app: appOf(trip), name: key, idempotencyKey: () => key, retry: { attemptsMax: 1 }, ...types, run });
  }

  #judge({ mode, expected }: Trip, box: unknown): Arrival {
    const got = (box as Record<string, Record<string, unknown>>)[field];
    const { lostField } = this.#row;
    if (lostField !== undefined && mode !== 'codec') return { shown: inspect(got?.[lostField]) };
    // What a codec itself changes is not taskd's doing.
    const wanted = mode === 'codec' ? deserialize(serialize(this.#box))[field] : evaluate(expected);
    const shown = inspect(got);
    // Two invalid dates are not equal.
    return { isExpected: isDeepStrictEqual(got, wanted) || (got instanceof Date && shown === inspect(wanted)), shown };
  }
}

async function resultOf(client: TaskdClient, id: string) {
  const run = await client.runs.result(id);
  if (run.state !== 'SUCCEEDED') throw new Error(run.error);
  return run;
}
