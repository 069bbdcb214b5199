import { silentLogger } from '../../src/base/logger.js';
import { parseJsonArguments } from '../../src/worker/processors/json-arguments.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

function warningsOf(json: string): string[] {
  const warnings: string[] = [];
  parseJsonArguments(json, (message) => warnings.push(message));
  return warnings;
}

t.test('only integers that change their digits cause a warning', async (t) => {
  const rounded = ['9007199254740993', '[1,-9007199254740993]', '{"a":"\\\\","b": 9007199254740993}'];
  for (const json of rounded) t.match(warningsOf(json), [/^the integer -?9007199254740993 /], json);
  for (let at = 0; at < 17; at++) t.equal(warningsOf(`${' '.repeat(at)}9007199254740993`).length, 1, `at ${at}`);
  const exact = [2 ** 53, 2 ** 60, 1e300, 0.1 + 0.2, ' 9007199254740993', '" 9007199254740993 "'];
  for (const value of exact) t.same(warningsOf(JSON.stringify([value])), [], String(value));
  t.same(warningsOf('[9007199254740993.5, 1e-9007199254740993]'), []);
  t.ok(warningsOf('9'.repeat(10_000))[0]!.length < 300);
});

t.test('a rounded integer in the arguments is reported in the logs of the run and the worker', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const warnings: unknown[] = [];
    const logger = { ...silentLogger, warn: (...line: unknown[]) => warnings.push(line) };
    await worker({ p: ({ id }: { id: number }) => String(id) }, { logger });
    const { id } = await client.runs.submit('a', {
      processor: 'p',
      arguments: Buffer.from('{"id":1234567890123456789}'),
    });
    t.equal((await client.runs.result(id)).value, '1234567890123456800');
    await elapse(500);
    const warning = /1234567890123456789 .* gets 1234567890123456800: submit it as a string/;
    t.match((await client.runs.logPage(id)).lines, [{ text: warning }]);
    t.match(JSON.stringify(warnings), warning);
  }),
);
