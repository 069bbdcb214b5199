import { TaskdClient } from '../../src/client/client.js';
import { runProcessor } from '../../src/worker/testing.js';
import { Worker } from '../../src/worker/worker.js';
import emitting from '../support/emitting-processor.js';
import { openHttpServer } from '../support/http-server.js';
import t from '../support/tap.js';

const file = new URL('../support/emitting-processor.js', import.meta.url);

t.test('output from a thread or a process reaches a browser, which goes on with Last-Event-ID', async (t) => {
  const { ask, servers } = await openHttpServer(t);
  const client = new TaskdClient({ servers });
  const processors = { thread: { file, runIn: 'thread' }, process: { file, runIn: 'process' } } as const;
  const worker = new Worker({ servers, app: 'chat', processors }).on('failed', () => {});
  await worker.start();
  const check = async (processor: string): Promise<void> => {
    const submit = async (way: string): Promise<string> =>
      (await client.runs.submit('chat', { processor, arguments: way })).id;
    const id = await submit('flow');
    const watch = async (headers = {}): Promise<{ id: string; cursor: string; value: unknown; step?: string }[]> => {
      const { text } = await ask('GET', `/runs/${id}/watch`, { headers });
      t.match(text, /event: end\ndata: .*"outputCount":3.*\n\n$/);
      const events = text.matchAll(/^id: (.*)\nevent: output\ndata: (.*)$/gm);
      return Array.from(events, ([, id, data]) => ({ id, ...JSON.parse(data!) }));
    };
    const all = await watch();
    t.same(
      all.map(({ id, cursor, value, step }) => [id === cursor, value, step]),
      [
        [true, { before: 1 }, undefined],
        [true, 'token', 'write'],
        [true, { base64: '/w==' }, undefined],
      ],
    );
    t.same(await watch({ 'last-event-id': all[0]!.id }), all.slice(1));
    const { body } = await ask('GET', `/runs/${id}/output?after=${all[1]!.id}&waitMs=1000`);
    t.match(body, { values: { length: 1, 0: { cursor: all[2]!.id } }, isComplete: true });

    const large = await submit('large');
    t.match(await client.runs.result(large), { state: 'DEAD', attempt: 1, error: /at most 65536/ });
    t.match(await ask('GET', `/runs/${large}/watch?after=${all[0]!.id}`), { status: 400, text: /no cursor of run/ });
  };
  try {
    await Promise.all(Object.keys(processors).map(check));
  } finally {
    await worker.stop();
    await client.close();
  }
});

t.test('runProcessor passes on output, and repeats none after a wait', async (t) => {
  const seen: unknown[] = [];
  await runProcessor(emitting, 'flow', { onOutput: (value, { step }) => seen.push([value, step]) });
  t.same(seen, [
    [{ before: 1 }, undefined],
    ['token', 'write'],
    [Buffer.from([255]), undefined],
  ]);
  t.match(await runProcessor(emitting, 'large'), { outcome: 'failed', isRetryable: false });
});
