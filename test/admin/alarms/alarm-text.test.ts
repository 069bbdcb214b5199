import { lineOf, linesOf, titleOf, wordedLine } from '../../../src/admin/alarms/alarm-text.js';
import { Words } from '../../../src/admin/alarms/alarm-words.js';
import { alarmKinds } from '../../../src/model/alarm-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { reasonMessage } from '../../../src/net/wire/reason-codec.js';
import { readZone } from '../../../src/timer/zone-names.js';
import t from '../../support/tap.js';

t.test('a message about a stall says what to check, and another one says that the stall is over', (t) => {
  const textOf = (isOver: boolean): string => {
    const message = { id: 'stalled-1', kind: 'stalled', isOver, atMs: 1e12, count: 0, alarms: [] } as const;
    return [titleOf(message), ...linesOf(message, 1_000, (text) => text.length)].join('\n');
  };
  t.match(textOf(false), /^taskd: a scheduler can't use its logs\nNo runs start.* its disk has room\.$/);
  t.equal(textOf(true), "taskd: resolved: a scheduler can't use its logs\nThe scheduler can use its logs again.");
  t.end();
});

t.test('an alarm about a bad worker names the worker and its error', (t) => {
  const about = { kind: 'badWorker', app: 'shop', job: '', processor: 'save', run: '', worker: 'host-3' };
  t.match(
    lineOf({ ...about, sinceMs: 1e12, error: 'wrong password', limit: 60_000, ready: 0 }),
    /^worker host-3 with task save in app shop: held back since 2001-.*: wrong password$/,
  );
  t.end();
});

t.test('a message about the cluster lists the problems that fit', (t) => {
  const problems = ['broker 1 is down', 'x'.repeat(100), 'the disk is full'];
  const message = { id: '1', kind: 'unhealthy', isOver: false, atMs: 1e12, count: 0, alarms: [], problems } as const;
  const sizeOf = (text: string): number => text.length;
  t.equal(titleOf(message), 'taskd: the cluster is not healthy');
  t.strictSame(linesOf(message, 1_000, sizeOf), problems);
  t.strictSame(linesOf(message, 100, sizeOf), ['broker 1 is down', 'and 2 more: taskctl cluster health']);
  t.strictSame(linesOf({ ...message, isOver: true }, 100, sizeOf), ['The cluster is healthy again.']);
  t.end();
});

t.test('times are in the chosen zone, with the offset of their day, and errors stay as they are', async (t) => {
  const alarm = { kind: 'failing', app: 'a', job: '', processor: 'p', run: '', limit: 50, ready: 0 };
  const error = 'no file for 2030-01-01T00:00:00.000Z';
  const lineIn = (zone: string, since: string): string =>
    wordedLine({ ...alarm, error, sinceMs: Date.parse(since) }, new Words({ zone: readZone(zone).zone }));
  t.match(lineIn('Asia/Shanghai', '2030-01-01T20:00Z'), `since 2030-01-02 04:00:00 +08:00: ${error}`);
  t.match(lineIn('America/St_Johns', '2030-01-01T20:00Z'), '2030-01-01 16:30:00 -03:30');
  t.match(lineIn('America/St_Johns', '2030-07-01T20:00Z'), '2030-07-01 17:30:00 -02:30');
});

t.test('a message in Chinese has no English', async (t) => {
  const wording = { language: 'zh', zone: readZone('+08:00').zone } as const;
  const textOf = (kind: string, isOver: boolean, fields: object = {}): string => {
    const alarm = new taskd.Alarm({ kind, app: '店', job: '账', sinceMs: 1e12, limit: 90_000, ready: 2, ...fields });
    const alarms = [{ alarm, reason: isOver ? 'replayed' : '' }];
    const message = { id: '1', kind: kind as 'dead', isOver, atMs: 1e12, count: 3, alarms, wording };
    return [titleOf(message), ...linesOf(message, 1_000, (text) => text.length)].join('\n');
  };
  for (const kind of [...alarmKinds, 'test', 'stalled', 'unregistered', 'unhealthy']) {
    const text = `${textOf(kind, false, { error: 'cancelled with force' })}${textOf(kind, true)}`;
    t.notMatch(text.replace(/taskctl[ a-z]+|--[a-z]+|taskd|Broker/g, ''), /[a-z]/i, kind);
  }
  const reason = reasonMessage({ code: 'groupStuck', lag: 7, time: '2030-01-01T20:00:00.000Z' });
  t.match(
    textOf('groupStuck', false, { app: '', job: '', group: 'g', topic: 't', reason }),
    '3 个消费者组停滞\n消费者组 g，主题 t：积压 7 条，自 2030-01-02 04:00:00 +08:00 起没有进展',
  );
});
