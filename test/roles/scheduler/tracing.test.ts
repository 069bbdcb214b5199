import { context, ROOT_CONTEXT, trace } from '@opentelemetry/api';
import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable } from '../../../src/worker/attempts/run-error.js';
import { runProcessor } from '../../../src/worker/testing.js';
import t from '../../support/tap.js';
import { registerTracer } from '../../support/tracer.js';
import { Rig } from './rig.js';

t.test("a run's attempts are spans below the span of its submitter", async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const seen: unknown[] = [];
  const worker = rig.worker('shop', {
    pack: async (_, { traceparent, attempt }) => {
      seen.push([traceparent, trace.getSpan(context.active())?.spanContext().spanId]);
      if (attempt === 1) throw new Error('no paper');
    },
    sell: () => {
      throw new NonRetryable('sold out');
    },
  });
  await worker.start();
  const retry = { attemptsMax: 2, delaysMs: [0] };
  await client.runs.result((await client.runs.submit('shop', { processor: 'pack', retry })).id);
  t.same(
    seen.splice(0),
    [
      ['', undefined],
      ['', undefined],
    ],
    'nothing is traced without a tracer',
  );

  const spans = registerTracer();
  const order = trace.getTracer('shop').startSpan('order');
  const { id } = await context.with(trace.setSpan(ROOT_CONTEXT, order), () =>
    client.runs.submit('shop', { processor: 'pack', retry }),
  );
  await client.runs.result(id);
  const traceparent = `00-${'a'.repeat(32)}-0000000000000001-01`;
  t.same(seen, [
    [traceparent, '0000000000000002'],
    [traceparent, '0000000000000003'],
  ]);
  const given = `00-${'b'.repeat(32)}-${'c'.repeat(16)}-00`;
  await client.runs.result((await client.runs.submit('shop', { processor: 'sell', traceparent: given })).id);
  t.match(spans.slice(1), [
    { name: 'process pack', parent: '0000000000000001', failure: 'no paper', isOver: true },
    { name: 'process pack', parent: '0000000000000001', failure: undefined, isOver: true },
    { name: 'process sell', parent: 'c'.repeat(16), failure: 'sold out', isOver: true },
  ]);
  t.match(spans[2]!.options.attributes, { 'taskd.run': id, 'taskd.attempt': 2 });
  await t.rejects(client.runs.submit('shop', { processor: 'pack', traceparent: 'x' }), {
    code: ErrorCode.INVALID,
    message: /traceparent is 'x'|traceparent is "x"/,
  });
  await runProcessor((_, { sleep }) => sleep('nap', 60_000));
  t.match(
    spans.slice(4),
    [{ failure: undefined, isOver: true }, { isOver: true }, { name: 'sleep nap' }],
    'a suspension ends its span',
  );
  await worker.drain();
  await rig.close();
});
