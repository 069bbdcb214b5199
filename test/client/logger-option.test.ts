import { Console } from 'node:console';
import { PassThrough } from 'node:stream';
import { pino } from 'pino';
import { runtimeOf } from '../../src/client/logger-option.js';
import t from '../support/tap.js';

t.test('pino gets the fields first', (t) => {
  const lines: string[] = [];
  const logger = pino({ level: 'debug' }, { write: (line: string) => void lines.push(line) });
  const { logger: ours } = runtimeOf({ logger });
  ours.child({ worker: 'w1' }).warn({ run: '3:1' }, 'a processor failed');
  t.match(JSON.parse(lines[0]!), { level: 40, worker: 'w1', run: '3:1', msg: 'a processor failed' });
  t.end();
});

t.test('the console and winston get the message first', (t) => {
  const out = new PassThrough();
  runtimeOf({ logger: new Console(out) }).logger.info({ run: '3:1' }, 'hello');
  t.equal(String(out.read()), "taskd: hello { run: '3:1' }\n");
  const calls: unknown[][] = [];
  const write = (...line: unknown[]): void => void calls.push(line);
  const winston = { debug: write, info: write, warn: write, error: write, log: write, child: () => winston };
  runtimeOf({ logger: winston }).logger.error({ code: 1 }, 'hello');
  t.same(calls, [['taskd: hello', { code: 1 }]]);
  t.end();
});

t.test('errors in the logger are ignored, and the rest of the runtime is kept', (t) => {
  const fail = (): never => {
    throw new Error('disk full');
  };
  const given = runtimeOf({});
  const runtime = runtimeOf({ runtime: given, logger: { debug: fail, info: fail, warn: fail, error: fail } });
  t.doesNotThrow(() => runtime.logger.debug({}, 'hello'));
  t.equal(runtime.clock, given.clock);
  t.end();
});

t.test('each level keeps its name, later fields win, and an error gets a reason unless it has one', (t) => {
  const lines: unknown[][] = [];
  const at = (level: string) => (_message: string, fields: object) => lines.push([level, fields]);
  const logger = { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
  const ours = runtimeOf({ runtime: runtimeOf({}), logger }).logger;
  const error = new Error('outer', { cause: new Error('inner') });
  ours.child({ a: 1, b: 1 }).child({ b: 2, c: 2 }).debug({ c: 3 }, '');
  ours.info({}, '');
  ours.warn({ error }, '');
  ours.error({ error, reason: 'given' }, '');
  t.match(lines, [
    ['debug', { a: 1, b: 2, c: 3 }],
    ['info', {}],
    ['warn', { reason: /outer.*inner/s }],
    ['error', { reason: 'given' }],
  ]);
  t.end();
});
