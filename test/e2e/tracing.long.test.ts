/** Installs the packed file beside the newest OpenTelemetry SDK. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { startTaskd } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import { npm, pack } from '../support/packed.js';
import t from '../support/tap.js';

const program = `
const sdk = require('@opentelemetry/sdk-trace');
const { AsyncLocalStorageContextManager } = require('@opentelemetry/context-async-hooks');
const { W3CTraceContextPropagator } = require('@opentelemetry/core');
const { HttpInstrumentation } = require('@opentelemetry/instrumentation-http');
const { context, propagation, trace } = require('@opentelemetry/api');
const exporter = new sdk.InMemorySpanExporter();
const provider = new sdk.TracerProvider({ spanProcessors: [new sdk.SimpleSpanProcessor({ exporter })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
new HttpInstrumentation();
const { createServer } = require('node:http');
const { TaskdClient } = require('taskd/client');
const { Worker } = require('taskd/worker');

async function checkout(_, { step, sleep, waitFor, call }) {
  await step('charge', () => trace.getTracer('shop').startSpan('bank').end());
  await sleep('cool', 1100);
  await waitFor('approved');
  await call('shipping', { processor: 'ship' });
}
const ship = (_, { step }) => step('label', () => 1);
const servers = process.argv[2];
const client = new TaskdClient({ servers });
const worker = new Worker({ servers, app: 'shop', processors: { checkout, ship } });
const site = createServer(async (_, response) => response.end((await client.runs.submit('shop', { processor: 'checkout' })).id));
site.listen(0, '127.0.0.1', async () => {
  await worker.start();
  const id = await (await fetch('http://127.0.0.1:' + site.address().port, { method: 'POST' })).text();
  await client.runs.signal(id, 'approved');
  await client.runs.result(id);
  await Promise.all([worker.drain(), client.close(), provider.forceFlush()]);
  site.close();
  const spans = exporter.getFinishedSpans();
  const parentOf = (span) => spans.find((each) => each.spanContext().spanId === span.parentSpanContext?.spanId)?.name;
  const plain = (span) => ({ name: span.name, parent: parentOf(span), attributes: span.attributes, ...span.spanContext() });
  console.log(JSON.stringify(spans.map(plain)));
});`;

t.test("one trace leads from an HTTP request through a flow's steps and child", async (t) => {
  const folder = temporaryFolder(t);
  writeFileSync(join(folder, 'package.json'), '{}');
  writeFileSync(join(folder, 'shop.cjs'), program);
  const install = (...names: string[]) =>
    npm(folder, 'install', '--prefer-offline', '--ignore-scripts', '--no-audit', '--no-fund', ...names);
  const [packed] = await Promise.all([
    pack(folder),
    install(
      ...['sdk-trace', 'context-async-hooks', 'core', 'instrumentation-http'].map((name) => `@opentelemetry/${name}`),
    ),
  ]);
  await install(`./${packed}`);
  t.equal(
    JSON.parse(await npm(folder, 'query', '[name="@opentelemetry/api"]')).length,
    1,
    'the project has one copy of the API',
  );
  const server = await startTaskd(['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0']);
  t.teardown(() => server.program.stop());
  const { stdout } = await promisify(execFile)(process.execPath, ['shop.cjs', server.listen], {
    cwd: folder,
    timeout: 120_000,
  });
  const spans: { name: string; parent?: string; traceId: string; attributes: object }[] = JSON.parse(stdout);
  t.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1);
  const edges = spans.map(({ name, parent = 'root' }) => `${parent} > ${name}`);
  t.same(edges.filter((edge) => edge !== 'POST > process checkout').sort(), [
    'POST > sleep cool',
    'call shipping > process ship',
    'process checkout > call shipping',
    'process checkout > step charge',
    'process checkout > waitFor approved',
    'process ship > step label',
    'root > POST',
    'step charge > bank',
  ]);
  t.match(spans.find(({ name }) => name === 'process ship')!.attributes, {
    'messaging.system': 'taskd',
    'messaging.operation.type': 'process',
    'messaging.destination.name': 'ship',
    'messaging.message.id': /^\d+:\d+$/,
  });
});
