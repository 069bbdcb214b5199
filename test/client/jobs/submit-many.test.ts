import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { submitMany } from '../../../src/client/jobs/submit-many.js';
import { parseRunId } from '../../../src/model/run-id.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

t.test('each run has its outcome, and runs of all kinds are stored in order', (t) =>
  onStage(async ({ client }) => {
    const outcomes = await client.runs.submitMany('a', [
      { processor: 'p', arguments: 'x'.repeat(100_000) },
      { processor: 'p', idempotencyKey: 'once' },
      { processor: 'p', priority: 99 },
      { processor: 'p', key: 'k' },
      null as never,
      { processor: 'q' },
      { processor: 'p', idempotencyKey: 'once' },
    ]);
    const shown = outcomes.map((each) => (each.status === 'fulfilled' ? 'stored' : each.reason.codeName));
    t.same(shown, ['stored', 'stored', 'INVALID', 'stored', 'INVALID', 'stored', 'stored']);
    const submitted = outcomes.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
    t.same(submitted.pop(), { id: submitted[1]!.id, isDuplicate: true });
    const offsets = submitted.map(({ id }) => parseRunId(id).run);
    t.same(
      offsets,
      [...offsets].sort((a, b) => a - b),
    );
    t.equal((await client.runs.list('a')).length, 4);
    t.same(await client.runs.submitMany('a', []), []);
    await t.rejects(client.runs.submitMany('a', new Array(100_001)), { message: /at most 100000/ });
    await t.rejects(client.runs.submitMany('a', { processor: 'p' } as never), { message: /give an array/ });
  }),
);

t.test('only one window is in memory, and none is sent after an outage', async (t) => {
  let queued = 0;
  const outcomes = await submitMany(
    range(20),
    () => ({ arguments: new Uint8Array(1024 * 1024) }),
    async () => {
      const isLost = queued++ >= 8;
      const submitted = new Promise<void>((resolve) => setImmediate(resolve)).then(() => {
        if (isLost) throw new TaskdError(ErrorCode.DEADLINE, 'late', { retry: Retry.SAME });
        return { id: '0:1' };
      });
      return { submitted };
    },
  );
  t.same(
    outcomes.map((each) => (each.status === 'fulfilled' ? 'stored' : each.reason.codeName)),
    range(20).map((i) => (i < 8 ? 'stored' : i < 16 ? 'DEADLINE' : 'NOT_SENT')),
  );
});

t.test('an abort stops the sending, and each run still has its true outcome', (t) =>
  onStage(async ({ client }) => {
    const stop = new AbortController();
    const toJSON = (): number => {
      stop.abort('enough');
      return 1;
    };
    const last = { processor: 'p', arguments: { toJSON } };
    const runs = [{ processor: 'p' }, last, { processor: 'p' }];
    const unsent = { status: 'rejected', reason: { code: ErrorCode.NOT_SENT, message: /aborted/, cause: 'enough' } };
    const stored = { status: 'fulfilled' };
    t.match(await client.runs.submitMany('a', runs, { signal: stop.signal }), [stored, stored, unsent]);
    t.match(await client.runs.submitMany('a', runs, { signal: stop.signal }), [unsent, unsent, unsent]);
    await t.rejects(client.runs.submitMany('a', runs, { signal: stop as never }), { message: /give an AbortSignal/ });
    await t.rejects(client.runs.submitMany('a', runs, { priority: 1 } as never), { code: ErrorCode.INVALID });
    t.equal((await client.runs.list('a')).length, 2);
  }),
);
