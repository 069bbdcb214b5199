/** A client whose schedulers answer as the test says. Its app has the id 7 and the home shard 3. */
import {
  type ClientOptions,
  type ErrorCode,
  type PayloadCodec,
  TaskdClient,
  TaskdError,
} from '../../../src/client/client.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { FakeNetwork, first, type Handler } from './fake-network.js';

export class ScriptedClient extends TaskdClient {
  readonly network: FakeNetwork;

  /** A name without a dot is that of a scheduler's method. */
  constructor(handlers: Record<string, Handler> = {}, options: ClientOptions = {}) {
    const network = new FakeNetwork();
    super({ servers: [first], ...options }, network);
    this.network = network;
    this.answer({ resolveApp, ...handlers });
  }

  answer(handlers: Record<string, Handler>): void {
    for (const [name, handler] of Object.entries(handlers)) this.network.handlers[fullName(name)] = handler;
  }

  requests(method: string): unknown[] {
    return this.network.asked.filter(({ name }) => name === fullName(method)).map(({ request }) => request);
  }

  /** The records that the client has stored. The first has the offset 40. */
  records<R>(type: { decode(bytes: Uint8Array): R }): R[] {
    return this.network.sent.map(({ record }) => type.decode(record.value!));
  }

  /** Moves the clock until `call` has ended, in steps of 500 ms. */
  async finish<V>(call: Promise<V>): Promise<V> {
    let hasEnded = false;
    void Promise.allSettled([call]).then(() => (hasEnded = true));
    await this.network.clock.settle();
    while (!hasEnded) {
      if (this.network.clock.ms > 200_000) throw new Error('the call does not end');
      await this.network.clock.advance(500);
    }
    return call;
  }
}

const fullName = (name: string): string => (name.includes('.') ? name : `scheduler.${name}`);

export const resolveApp: Handler = ({ shard }: taskd.ResolveAppRequest) => ({
  appId: 7,
  shard: shard ?? 3,
  jobsTopicId: 9,
  rules: replayRulesNewest,
});

export const refusal = (code: ErrorCode, message = 'refused'): TaskdError => new TaskdError(code, message);

/** Gives the answers one after another, and then repeats the last. Throws those that are errors. */
export function inTurn(...answers: object[]): () => object {
  return () => {
    const answer = answers.length > 1 ? answers.shift()! : answers[0]!;
    if (answer instanceof Error) throw answer;
    return answer;
  };
}

/** Like `inTurn`, for each shard. */
export function byShard(answers: Record<number, object | object[]>): Handler {
  const turns = new Map(Object.entries(answers).map(([shard, each]) => [Number(shard), inTurn(...[each].flat())]));
  return ({ shard }: { shard: number }) => turns.get(shard)!();
}

/** A codec whose bytes are not JSON. */
export const markingCodec: PayloadCodec = {
  encode: (value: unknown): Uint8Array => Buffer.from(`#${JSON.stringify(value)}`),
  decode: (bytes: Uint8Array): unknown => JSON.parse(Buffer.from(bytes).toString().slice(1)),
};
