/** Fills a cluster for the console in Chinese. No text of the users has a Latin letter. */
import { z } from 'zod';
import { NonRetryable, type TaskContext, task, Worker } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';
import { pathOf } from './console-pages.js';
import type { ConsoleRig } from './console-rig.js';

const app = '商城';
const hourMs = 3_600_000;
const rate = { count: 100, perMs: 60_000 };

async function 流程(_: unknown, { step, sleep, waitFor }: TaskContext): Promise<void> {
  await step('扣款', () => '收据', { undo() {} });
  await sleep('稍候', 1);
  await waitFor('确认');
}

/** Returns the addresses of the pages that show what it has stored. */
export async function fillInChinese(t: Pick<Test, 'teardown'>, { servers, client }: ConsoleRig): Promise<string[]> {
  const retry = { attemptsMax: 3, delaysMs: [hourMs, 90_000] };
  const limits = { key: '键', concurrency: 5, rate, timeoutMs: 30_000, startWithinMs: 24 * hourMs, retry };
  const worker = new Worker({
    ...{ servers, app, workerId: '主机一', tags: ['华东'], logger: new MemoryLogger() },
    tasks: [task({ app, name: '开票', ...limits, overlap: 'skip', schema: z.string(), run() {} })],
    processors: {
      流程,
      对账: () => Promise.reject(new NonRetryable('账本已锁定')),
      通知: () => Promise.reject(new Error('网关繁忙')),
      汇总: (_, { log }) => log('完成'),
    },
  });
  t.teardown(() => worker.stop());
  await worker.on('failed', () => {}).start();
  await client.calendars.put(app, '节假日', ['10-01']);
  await client.budgets.put(app, '短信', { rate, concurrency: 5 });
  await client.apps.setLimits(app, { rate });
  const yearly = { cron: '0 3 29 2 *', zone: 'Asia/Shanghai' };
  const jobs = {
    每日对账: { processor: '对账', ...yearly, ...limits, strategy: 'round-robin', jitterMs: 500, missed: 'skip' },
    发送通知: { processor: '通知', ...yearly, retry, uses: { 短信: 1 }, calendars: ['节假日'], overlap: 'queue-all' },
    定时汇总: { processor: '汇总', everyMs: 120_000, paused: true, description: '汇总订单', owner: '小王' },
    轮询: { processor: '汇总', afterEndMs: 90_000, paused: true, strategy: 'failover-last' },
    报表: { processor: '汇总', after: ['每日对账'], afterWithinMs: 2 * hourMs, parts: 2 },
  } as const;
  for (const [name, job] of Object.entries(jobs)) await client.jobs.put(app, name, job);
  await client.jobs.update(app, '每日对账', { timeoutMs: 45_000, strategy: 'consistent-hash' });
  const ended = [await client.jobs.run(app, '每日对账'), await client.jobs.run(app, '报表')];
  for (const { id } of ended) await client.runs.result(id);
  const retried = await client.jobs.run(app, '发送通知');
  const flow = await client.runs.submit(app, { processor: '流程', labels: { 租户: '甲' } });
  const own = { ...limits, overlap: 'cancel-previous', idempotencyKey: '订单七', idempotencyMs: hourMs } as const;
  const unserved = await client.runs.submit(app, { processor: '无人处理', ...own });
  await poll(async () => (await client.runs.get(retried.id)).state === 'RETRY_WAIT');
  await poll(async () => (await client.runs.get(flow.id)).waitsFor.includes('确认'));

  await client.topics.create('101', { partitions: 2, retentionBytes: 5_000_000_000 });
  const producer = client.producer();
  for (const value of ['订单已支付', Buffer.from([0x80, 0, 1]), '长'.repeat(5_000)]) {
    await producer.send('101', { key: '客户七', value, headers: { 来源: '网页' } });
    await producer.send('101', { value, delayMs: hourMs });
  }
  const consumer = client.consumer({ group: '202', topics: ['101'], from: 'earliest' });
  const consuming = consumer.run((_, context) => context.deadLetter('没有客户'));
  t.teardown(() => consumer.close().then(() => consuming));
  await poll(async () => (await client.deadRecords.list('202')).length === 3);
  return [
    ...Object.keys(jobs).map((name) => pathOf('apps', app, 'jobs', name)),
    ...[...ended, retried, flow, unserved].map(({ id }) => pathOf('runs', id)),
    pathOf('topics', '101'),
    pathOf('groups', '202'),
  ];
}
