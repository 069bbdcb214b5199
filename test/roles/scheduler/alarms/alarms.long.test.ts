import { ErrorCode } from '../../../../src/base/errors.js';
import type { AlarmMessage, AlarmOutlet, AlarmRule } from '../../../../src/model/alarm-rules.js';
import { NonRetryable } from '../../../../src/worker/worker.js';
import t from '../../../support/tap.js';
import { Rig } from '../rig.js';

/** Collects messages, and fails as long as `problem` is set. */
class Outlet implements AlarmOutlet {
  readonly sent: { receiver: string; message: AlarmMessage }[] = [];
  problem: string | undefined;
  tries = 0;
  #tried: (() => void)[] = [];
  settings: AlarmOutlet['settings'];

  constructor(limits: AlarmRule['limits'] = { dead: 0 }) {
    this.settings = { receivers: ['chat'], rules: [{ apps: ['*'], jobs: ['*'], limits, receivers: ['chat'] }] };
  }

  async send(receiver: string, message: AlarmMessage): Promise<void> {
    this.tries++;
    for (const tried of this.#tried.splice(0)) tried();
    if (this.problem !== undefined) throw new Error(this.problem);
    this.sent.push({ receiver, message });
  }

  async until(isDone: () => boolean): Promise<void> {
    while (!isDone()) await new Promise<void>((resolve) => this.#tried.push(resolve));
  }
}

t.test('a dead run is reported once, and its replay once, also if the scheduler changes', async (t) => {
  const outlet = new Outlet();
  const rig = new Rig();
  rig.alarms = { outlet, checkMs: 20 };
  await rig.startScheduler();
  const client = rig.client();
  const worker = rig.worker('shop', {
    bill: () => {
      if (outlet.sent.length === 0) throw new NonRetryable('no such <customer>');
    },
  });
  await worker.start();
  // The first check decides from where on dead letters count.
  while (rig.logs.alarms.nextOffset < 4) await client.alarms.list();
  const { id } = await client.runs.submit('shop', { processor: 'bill' });
  await outlet.until(() => outlet.sent.length === 1);
  const [{ receiver, message }] = outlet.sent as [(typeof outlet.sent)[0]];
  t.equal(receiver, 'chat');
  t.match(message, { kind: 'dead', isOver: false, count: 1, alarms: [{ alarm: { app: 'shop', processor: 'bill' } }] });
  t.equal(message.alarms[0]!.alarm.error, 'NonRetryable: no such <customer>', 'without the stack');
  t.match(await client.alarms.list(), {
    alarms: [{ kind: 'dead', run: id }],
    receivers: [{ name: 'chat', error: '' }],
  });

  await rig.stopScheduler();
  await rig.startScheduler('node-2');
  await client.dead.replay(id);
  await outlet.until(() => outlet.sent.length === 2);
  t.match(outlet.sent[1], { message: { kind: 'dead', isOver: true, count: 1, alarms: [{ reason: 'replayed' }] } });
  await worker.stop();
  await client.close();
  await rig.close();
});

t.test('each alarm has its error, also if many runs die between two checks', async (t) => {
  const rig = new Rig();
  rig.alarms = { outlet: new Outlet(), checkMs: 100 };
  await rig.startScheduler();
  const client = rig.client();
  await Promise.all(Array.from({ length: 60 }, () => client.runs.submit('shop', { processor: 'bill' })));
  const worker = rig.worker('shop', { bill: (_, { runId }) => Promise.reject(new NonRetryable(runId)) });
  await worker.start();
  let { alarms } = await client.alarms.list();
  while (alarms.length < 60) ({ alarms } = await client.alarms.list());
  t.strictSame(
    alarms.filter(({ run, error }) => error !== `NonRetryable: ${run}`),
    [],
  );
  await worker.stop();
  await client.close();
  await rig.close();
});

t.test('a message that fails is sent again, and the failure is visible', async (t) => {
  const outlet = new Outlet({ noWorker: 0 });
  outlet.problem = 'it is down';
  const rig = new Rig();
  rig.alarms = { outlet, checkMs: 20 };
  await rig.startScheduler();
  const client = rig.client();
  await client.runs.submit('shop', { processor: 'nobody' });
  await outlet.until(() => outlet.tries === 1);
  let list = await client.alarms.list();
  while (list.receivers[0]!.error === '') list = await client.alarms.list();
  t.match(list, { alarms: [{ kind: 'noWorker', ready: 1 }], receivers: [{ error: 'it is down', waiting: 1 }] });
  t.match(rig.warnings, [{ fields: { receiver: 'chat', error: 'it is down' } }]);

  await t.rejects(client.alarms.test('chat'), { code: ErrorCode.INVALID, message: /not delivered: it is down/ });
  await t.rejects(client.alarms.test('nobody'), { code: ErrorCode.NOT_FOUND, message: /available: chat/ });
  outlet.problem = undefined;
  await client.alarms.test('chat');
  t.match(outlet.sent, [{ message: { kind: 'test' } }]);
  await outlet.until(() => outlet.sent.length === 2);
  t.match(outlet.sent[1], { message: { kind: 'noWorker', count: 1 } });
  while (list.receivers[0]!.error !== '') list = await client.alarms.list();
  t.match(list.receivers, [{ waiting: 0 }]);
  await client.close();
  await rig.close();
});

t.test('without --alarms, there are no alarms', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  t.strictSame(await client.alarms.list(), { alarms: [], more: 0, receivers: [] });
  await t.rejects(client.alarms.test('chat'), { code: ErrorCode.NOT_FOUND, message: /--alarms FILE/ });
  await client.close();
  await rig.close();
});
