/** A client with a codec, whose servers give the answers that a test has written down. */
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import type { RunState } from '../../../src/model/run.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { FakeNetwork, first, type Handler } from './fake-network.js';

type Fields = Record<string, unknown>;

export interface Scripted {
  readonly runs: TaskdClient['runs'];
  readonly network: FakeNetwork;
  /** The requests for a method, without their empty fields. */
  requests(method: string): Fields[];
  /** The stored records with their shard, without their empty fields. */
  records(type: { decode(bytes: Uint8Array): object }): Fields[];
  /** Moves the clock until the call has ended. */
  finish<T>(call: Promise<T>): Promise<T>;
}

/** The codec's format is not JSON, so a value that misses the codec comes out wrong. */
export const encoded = (value: unknown): Uint8Array => new TextEncoder().encode(`#${JSON.stringify(value)}`);
const decode = (bytes: Uint8Array): unknown => JSON.parse(Buffer.from(bytes).toString().slice(1));

export const failure = (code: keyof typeof ErrorCode): TaskdError => new TaskdError(ErrorCode[code], code);

/** A run of the app `shop` in its home shard. */
export function view(run: number, state: RunState, more: taskd.RunView.$Properties = {}): taskd.RunView.$Properties {
  return { shard: 3, run, app: 'shop', createdMs: run, state: taskd.RunState[state], ...more };
}

/** Gives these answers in turn, and then repeats the last one. Throws those that are errors. */
export function inTurn(...answers: readonly object[]): () => object {
  let calls = 0;
  return () => {
    const answer = answers[Math.min(calls++, answers.length - 1)]!;
    if (answer instanceof Error) throw answer;
    return answer;
  };
}

export async function listed<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  const filled = Object.entries(value).filter(([, each]) => each && each.length !== 0);
  return Object.fromEntries(filled.map(([name, each]) => [name, plain(each)]));
}

/** The value in an artifact is the text `APP/DIGEST`, except that the artifact `gone` has expired. */
export function scripted(handlers: Record<string, Handler> = {}, pageSizeMax?: number): Scripted {
  const network = Object.assign(new FakeNetwork(), { pageSizeMax });
  const app = { appId: 7, jobsTopicId: 9, owner: first, rules: replayRulesNewest };
  network.handlers = {
    'scheduler.resolveApp': ({ shard }: taskd.ResolveAppRequest) => ({ ...app, shard: shard ?? 3 }),
    'scheduler.appSettings': () => ({}),
    'history.search': () => ({}),
    ...handlers,
  };
  const callerTo = network.callerTo.bind(network);
  network.callerTo = (address) => {
    if (network.asked.length > 200) throw new Error('the client does not stop asking');
    return callerTo(address);
  };
  const { runs, payloads } = new TaskdClient({ servers: ['127.0.0.1:1'], codec: { encode: encoded, decode } }, network);
  payloads.load = async (name, digest = 'gone') =>
    digest === 'gone' ? undefined : { bytes: encoded(`${name}/${digest}`) };
  payloads.stored = async (_, record) => ({ ...record, arguments: new Uint8Array(0), argumentsArtifact: 'uploaded' });
  return {
    runs,
    network,
    requests: (method) =>
      network.asked.filter(({ name }) => name === method).map(({ request }) => plain(request) as Fields),
    records: (type) =>
      network.sent.map(({ partition, record }) => plain({ shard: partition, ...type.decode(record.value!) }) as Fields),
    async finish(call) {
      let hasEnded = false;
      void Promise.allSettled([call]).then(() => (hasEnded = true));
      for (let seconds = 0; !hasEnded; seconds++) {
        if (seconds === 200) throw new Error('the call does not end');
        await network.clock.advance(1_000);
      }
      return call;
    },
  };
}
