import { inspect } from 'node:util';
import { pino } from 'pino';
import { loggedError } from '../../src/base/logged-error.js';
import { runtimeOf } from '../../src/client/logger-option.js';
import { StderrLogger } from '../../src/runtime/node/stderr-logger.js';
import t from '../support/tap.js';

/** What the default logger, an application's pino, and the console write. */
function linesFor(error: unknown): string[] {
  const lines: string[] = [];
  const write = (line: string): void => void lines.push(line);
  const print = (...line: unknown[]): void => write(inspect(line, { depth: 9 }));
  const own = [pino({}, { write }), { debug: print, info: print, warn: print, error: print }];
  for (const each of [new StderrLogger(write), ...own.map((logger) => runtimeOf({ logger }).logger)]) {
    each.warn({ error }, 'failed');
  }
  return lines;
}

const wrapped = (cause: unknown): Error => new Error('outer', { cause });

t.test('each logger shows the causes of an error', async (t) => {
  const circular = new Error('inner');
  circular.cause = circular;
  const errors = [
    wrapped(wrapped(new Error('inner'))),
    wrapped('inner'),
    wrapped({ message: 'inner' }),
    wrapped(circular),
    wrapped(new AggregateError([new Error('first'), new Error('inner')])),
    new Error('long '.repeat(1_000), { cause: new Error('inner') }),
    wrapped(Object.defineProperty(new Error('inner'), 'cause', { get: () => JSON.parse('') })),
  ];
  for (const error of errors) t.match(linesFor(error), [/inner/, /inner/, /inner/]);
  t.match(linesFor(new Error('outer (inner)', { cause: new Error('inner') }))[0], '"outer (inner)"');
});

t.test('the text of a cause has no secrets', async (t) => {
  const causes = [
    new Error('postgres://ann:hunter2@db:5432/shop is down'),
    new Error('taskd://hunter2@server:1'),
    new Error('GET /maps?q=Oslo&key=hunter2 failed'),
    new Error('PUT https://bucket/key?X-Amz-Signature=hunter2 failed'),
    new Error("host=db password='a hunter2'"),
    new Error('Authorization: Bearer hunter2'),
    new Error('Failed query: SELECT $1\nparams: a\nhunter2'),
    Object.assign(new Error('refused'), { password: 'hunter2', config: { headers: { key: 'hunter2' } } }),
    { token: 'hunter2' },
    await Promise.resolve('{"key":hunter2}')
      .then(JSON.parse)
      .catch((error: unknown) => error),
  ];
  for (const cause of causes) {
    const error = wrapped(cause);
    t.notMatch([...linesFor(error).slice(0, 2), inspect(loggedError(error))].join(), 'hunter2');
  }
  t.match(linesFor(wrapped('key=order-7'))[0], 'order-7');
});

t.test("an application's logger gets the error itself", async (t) => {
  const error = new TypeError('outer', { cause: 'inner' });
  const warn = (...line: unknown[]) => t.ok(line.some((each) => Object(each).error === error));
  t.plan(1);
  runtimeOf({ logger: { debug: warn, info: warn, warn, error: warn } }).logger.warn({ error }, 'failed');
});
