import { digestOf } from '../../../src/base/digest.js';
import { ErrorCode, type Job } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { inTurn, refusal, ScriptedClient } from './scripted-client.js';

const settings = {
  ...{ description: 'Builds', owner: 'ann', externalId: 'x1', labels: { team: 'web' }, arguments: { full: true } },
  ...{ cron: '0 3 1 1 *', zone: 'Europe/Rome', retry: { attemptsMax: 3, delaysMs: [1_000] }, timeoutMs: 5_000 },
  ...{ priority: 4, key: 'k', concurrency: 2, tags: ['gpu'], jitterMs: 10, uses: { api: 1 }, startWithinMs: 60_000 },
  ...{ overlap: 'queue-all' as const, queueMax: 7 },
};
const comparable = (job: Job): object => ({ ...job, version: 0, generation: 0, nextFireMs: 0 });

t.test('restore and update bring back, keep and remove each setting', (t) =>
  onStage(async ({ client: { jobs, budgets } }) => {
    await budgets.put('a', 'api', { concurrency: 1 });
    const bare = await jobs.put('a', 'j', { processor: 'p' });
    const full = await jobs.put('a', 'j', { processor: 'p', ...settings });
    for (const job of [bare, full]) t.same(comparable(await jobs.restore('a', 'j', job.version)), comparable(job));
    t.same(comparable(await jobs.update('a', 'j', { priority: 0 })), comparable({ ...full, priority: 0 }));
    for (const [overlap, queueMax] of [
      ['allow', 7],
      ['queue-all', 7],
      ['skip', undefined],
    ] as const) {
      t.match(await jobs.update('a', 'j', { overlap }), { overlap, queueMax });
    }
    const nulls = Object.fromEntries(Object.keys(settings).map((name) => [name, null]));
    t.same(comparable(await jobs.update('a', 'j', nulls as never)), comparable(bare));
    await jobs.remove('a', 'j');
    t.same(comparable(await jobs.restore('a', 'j', full.version)), comparable(full));
  }),
);

const gone = refusal(ErrorCode.NOT_FOUND);
const bytes = Buffer.from('"large"');
const current = { job: { version: 12, arguments: bytes } };
const omitted = { omittedBytes: 20_000, omittedDigest: digestOf(bytes) };

/** The trail has version 5 only as the one that a change has replaced. */
function withVersion(job: object, value: object): ScriptedClient {
  const entry = { before: { version: 5, job: { paused: true }, ...value }, after: { version: 6, job: {} } };
  return new ScriptedClient({
    getJob: inTurn(job, current),
    readAudit: () => ({ entries: [{ entry }], gaps: ['a gap'] }),
  });
}

t.test('restore expects the version that it has read, and only a deleted job gets its old pause', async (t) => {
  const rows: [job: object, value: object, put: object][] = [
    [current, {}, { expectedVersion: 12, paused: false, isPausedCopied: true }],
    [gone, {}, { expectedVersion: 0, paused: true, isPausedCopied: false }],
    [current, omitted, { arguments: bytes }],
  ];
  for (const [job, value, put] of rows) {
    const client = withVersion(job, value);
    await client.jobs.restore('shop', 'j', 5);
    t.match(client.records(taskd.JobPut), [put]);
    t.match(client.requests('readAudit'), [{ app: 'shop', kind: 'job', name: 'j' }]);
  }
});

t.test('restore says why it lacks a version or its arguments', async (t) => {
  await t.rejects(withVersion(gone, omitted).jobs.restore('shop', 'j', 5), { code: ErrorCode.CONFLICT });
  await t.rejects(withVersion(current, {}).jobs.restore('shop', 'j', 4), { message: 'no version 4 of job j: a gap' });
  await t.rejects(withVersion(refusal(ErrorCode.FORBIDDEN), {}).jobs.restore('shop', 'j', 5), {
    code: ErrorCode.FORBIDDEN,
  });
  const client = withVersion(current, { job: { argumentsArtifact: 'expired' } });
  client.payloads.load = async () => undefined;
  await t.rejects(client.jobs.restore('shop', 'j', 5), { code: ErrorCode.NOT_FOUND, message: 'which is gone' });
});
