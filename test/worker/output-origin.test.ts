import { once } from 'node:events';
import { Agent, createServer, get } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { runProcessor } from '../../src/worker/testing.js';
import type { ProcessorContext } from '../../src/worker/worker.js';
import t from '../support/tap.js';

async function outputOf(flow: (context: ProcessorContext) => Promise<unknown>): Promise<string[]> {
  const seen: string[] = [];
  await runProcessor((_: unknown, context: ProcessorContext) => flow(context), null, {
    onOutput: (value, { step = '' }) => seen.push(`${step}:${value}`),
  });
  return seen;
}

/** Executes `work` as the step `answer`, while the step `save` executes. */
function besideStep({ step }: ProcessorContext, work: () => Promise<unknown>): Promise<unknown> {
  let end = (): void => {};
  const ended = new Promise<void>((resolve) => (end = resolve));
  return Promise.all([step('save', () => ended), step('answer', () => work().then(end, end))]);
}

t.test('a listener, a pipeline and a queue emit for their step, beside another step', async (t) => {
  const server = createServer((_, response) => response.end('x'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const agent = new Agent({ keepAlive: true });
  t.teardown(() => void server.close().closeAllConnections());
  const request = { host: '127.0.0.1', port: (server.address() as AddressInfo).port, agent };
  const ways: Record<string, (emit: ProcessorContext['emit']) => Promise<unknown>> = {
    listener: (emit) => new Promise((end) => get(request, (body) => body.on('data', () => emit('x')).on('end', end))),
    'listener on a reused socket': (emit) => ways['listener']!(emit),
    pipeline: (emit) =>
      pipeline(Readable.from(['x']), async (pieces) => {
        for await (const piece of pieces) await emit(piece);
      }),
    queue: (emit) => new Promise((end) => setImmediate(() => emit('x').then(() => end(undefined)))),
  };
  for (const [name, way] of Object.entries(ways)) {
    const flow = (context: ProcessorContext): Promise<unknown> => {
      const { emit } = context;
      return besideStep(context, () => way(emit));
    };
    t.same(await outputOf(flow), ['answer:x'], name);
  }
});

t.test("a timer of code outside steps doesn't emit for the step that executes", async (t) => {
  const flow = async ({ step, emit }: ProcessorContext): Promise<void> => {
    let isInStep = false;
    let hasEmitted = false;
    const beat = (): void => {
      if (isInStep) void emit('beat').then(() => (hasEmitted = true));
      else setImmediate(beat);
    };
    beat();
    await step('save', async () => {
      for (isInStep = true; !hasEmitted;) await nextTurn();
    });
  };
  t.same(await outputOf(flow), [':beat']);
});
