import { ErrorCode } from '../../../../../src/base/errors.js';
import { replayRulesOutcomes } from '../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import type { DefaultsFields } from '../../../../../src/roles/scheduler/core/derived/stored-defaults.js';
import type { DispatchEffect } from '../../../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { addRecordsOf } from '../../../../../src/roles/scheduler/core/tables/journals/packed-journal.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode } from '../harness.js';
import { DeclaredShard } from '../owner/tasks/declared-shard.js';

const defaults = new Uint8Array(Buffer.from('[[["id"],1]]'));
const defaultsArtifact = `sha256:${'a'.repeat(64)}`;

function store(shard: DeclaredShard, { run, token }: DispatchEffect, fields: DefaultsFields): object {
  const lease = new taskd.LeaseSteps({ run, token, ...fields });
  const { records, refusal } = shard.core.checkSteps(appId, lease);
  if (records.length > 0) shard.append(records, BatchClass.OWNER);
  return shard.core.storedSteps(appId, lease, refusal);
}

for (const fields of [{ defaults }, { defaultsArtifact }]) {
  t.test(`${Object.keys(fields)}: they outlast a checkpoint and a replay, but not other arguments`, (t) => {
    const shard = DeclaredShard.owned();
    shard.start({});
    const run = shard.submit('{}');
    const first = shard.dispatch();
    const at = shard.nextOffset;
    t.same(store(shard, first, fields), { hasDefaults: true });
    shard.fail(first, true);
    t.match(store(shard, first, fields), { code: ErrorCode.CONFLICT });
    const next = shard.successor();
    const needed: number[] = [];
    addRecordsOf(next.core.views.wholeJournal(run), needed);
    t.same(needed, 'defaults' in fields ? [] : [at], 'a record keeps the artifact');
    next.start({});
    const replay = next.client(encode.replay(run));
    const second = next.dispatch();
    t.match(second.journal, { length: 0, ...fields });
    next.fail(second, true);
    const corrected = taskd.RunReplay.encode({ run: replay, arguments: Buffer.from('{"a":1}') }).finish();
    next.client({ type: taskd.RecordType.RUN_REPLAY, value: corrected });
    t.notMatch(next.dispatch().journal, fields);
    t.end();
  });
}

t.test('invalid defaults are refused, and older rules store none', (t) => {
  const shard = new DeclaredShard();
  shard.acquire('me', replayRulesOutcomes);
  shard.start({});
  shard.submit('{}');
  const lease = shard.dispatch();
  for (const fields of [
    { defaults: new Uint8Array(16_385) },
    { defaultsArtifact: 'a' },
    { defaults, defaultsArtifact },
  ])
    t.match(store(shard, lease, fields), { code: ErrorCode.INVALID });
  t.same(store(shard, lease, { defaults }), { hasDefaults: false });
  t.end();
});

t.test('a worker that computes a further setting gets the defaults of the first', (t) => {
  const shard = DeclaredShard.owned();
  shard.start({ computed: ['key', 'labels'] });
  shard.start({ computed: ['key', 'labels'] });
  shard.submit('{}');
  const answer = (fields: taskd.PreparationAnswer.$Properties): DefaultsFields => {
    const asked = shard.take('prepare')[0]!;
    shard.core.prepared(asked.sessionId, [new taskd.PreparationAnswer({ ...fields, number: asked.number })]);
    shard.settle();
    return asked;
  };
  answer({ key: 'k', defaults, failures: [{ setting: 'labels', error: 'failed' }] });
  t.same(answer({}).defaults, defaults);
  t.same(shard.dispatch().journal?.defaults, defaults);
  t.end();
});
