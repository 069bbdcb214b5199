import { ErrorCode } from '../../../../../src/base/errors.js';
import { replayRulesStopping } from '../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from '../harness.js';

const { OUTCOME_FAILED: failed, OUTCOME_SUCCEEDED: succeeded } = Outcome;
const retry = { attemptsMax: 1 };
const policy = { parts: 2, summary: 'sum' };

const erasure = (run: number) => ({
  type: taskd.RecordType.RUN_ERASE,
  value: taskd.RunErase.encode({ appId, runs: [run] }).finish(),
});
const lenientReplay = (run: number) => ({
  type: taskd.RecordType.RUN_REPLAY,
  value: taskd.RunReplay.encode({ run, allowFailures: true }).finish(),
});

class Shard extends Harness {
  session = 0;

  constructor(rules?: number, processors = ['p', 'sum']) {
    super();
    this.own(rules, processors);
  }

  own(rules?: number, processors = ['p', 'sum']): void {
    this.acquire('me', rules);
    this.session = this.worker('w', { processors });
  }

  submit(): number {
    return this.client(encode.submit({ retry, policy }));
  }

  /** Ends the dispatched attempts with these outcomes. Returns their processors. */
  end(...outcomes: taskd.Outcome[]): string[] {
    return this.take('dispatch').map(({ run, token, processor }, i) => {
      this.report(this.session, { run, token, outcome: outcomes[i]! });
      return processor;
    });
  }

  part(parent: number, index: number): number {
    return this.core.views.group(parent)!.parts[index]!.run;
  }
}

t.test('after a failed part the parent is dead, and its replay runs that part and then the summary', async (t) => {
  const shard = new Shard();
  const parent = shard.submit();
  shard.end(succeeded, failed);
  t.same([shard.state(parent), shard.end()], [RunState.DEAD, []]);
  const replay = shard.client(encode.replay(parent));
  t.same([shard.end(succeeded), shard.end(succeeded), shard.state(replay)], [['p'], ['sum'], RunState.SUCCEEDED]);
});

t.test('the summary runs once the replays of all failed parts have succeeded', async (t) => {
  const shard = new Shard();
  const parent = shard.submit();
  shard.end(failed, failed);
  shard.client(encode.replay(shard.part(parent, 0)));
  t.same([shard.end(succeeded), shard.end()], [['p'], []]);
  shard.client(encode.replay(shard.part(parent, 1)));
  t.same([shard.end(succeeded), shard.end(succeeded)], [['p'], ['sum']]);
});

for (const [how, giveUp] of Object.entries({ cancelled: encode.cancel, purged: encode.purge, erased: erasure })) {
  t.test(`only a replay with allowFailures does without a part that was ${how}`, async (t) => {
    const shard = new Shard();
    const parent = shard.submit();
    if (how === 'cancelled') shard.client(giveUp(shard.part(parent, 0)));
    shard.end(how === 'erased' ? succeeded : failed, failed);
    if (how !== 'cancelled') shard.client(giveUp(shard.part(parent, 0)));
    shard.client(encode.replay(shard.part(parent, 1)));
    shard.end(succeeded);
    t.same([shard.core.facts.fateOf(parent), shard.end()], ['dead', []]);
    const second = shard.client(encode.replay(parent));
    t.same([shard.state(second), shard.end()], [RunState.DEAD, []]);
    const third = shard.client(lenientReplay(second));
    t.same([shard.end(succeeded), shard.state(third)], [['sum'], RunState.SUCCEEDED]);
  });
}

t.test('a replay with allowFailures is refused for a part, and for a run without a summary', async (t) => {
  const shard = new Shard();
  const [parent, plain] = [shard.submit(), shard.client(encode.submit({ retry }))];
  shard.end(failed, failed, failed);
  for (const run of [shard.part(parent, 0), plain])
    t.match(shard.core.views.verdict(shard.client(lenientReplay(run))), { accepted: false, code: ErrorCode.INVALID });
});

t.test('a summary that waits for a worker does not run after the erasure of a part', async (t) => {
  const shard = new Shard(undefined, ['p']);
  const parent = shard.submit();
  shard.end(succeeded, succeeded);
  t.equal(shard.state(parent), RunState.READY);
  shard.client(erasure(shard.part(parent, 0)));
  t.equal(shard.state(parent), RunState.DEAD);
});

t.test('a join that an erasure has overtaken is void, because the error comes from its counts', async (t) => {
  const shard = new Shard();
  const parent = shard.submit();
  const reports = shard.take('dispatch').map(({ run, token }) => encode.report({ run, token, outcome: succeeded }));
  shard.append(reports, BatchClass.WORKER);
  shard.append([erasure(shard.part(parent, 0))], BatchClass.CLIENT);
  const value = taskd.RunJoined.encode({ epoch: shard.core.epoch, run: parent, parts: { total: 2 } }).finish();
  shard.append([{ type: taskd.RecordType.RUN_JOINED, value }], BatchClass.OWNER);
  t.not(shard.state(parent), RunState.DEAD);
  shard.settle();
  t.equal(shard.state(parent), RunState.DEAD);
});

t.test('a parent that is under way at the upgrade keeps the earlier rule, and so does its replay', async (t) => {
  const shard = new Shard(replayRulesStopping - 1, ['other']);
  const parent = shard.submit();
  shard.client(encode.cancel(shard.part(parent, 0)));
  shard.own();
  t.same([shard.end(succeeded), shard.end(failed)], [['p'], ['sum']]);
  shard.client(encode.replay(parent));
  t.same(shard.end(succeeded), ['sum']);
});

t.test('a summary that has succeeded without parts before the upgrade is still repeated', async (t) => {
  const shard = new Shard(replayRulesStopping - 1);
  const parent = shard.submit();
  shard.end(failed, failed);
  t.same(shard.end(succeeded), ['sum']);
  shard.own();
  shard.client(encode.purge(shard.part(parent, 0)));
  shard.client(encode.replay(shard.part(parent, 1)));
  t.same([shard.end(succeeded), shard.end(succeeded)], [['p'], ['sum']]);
});
