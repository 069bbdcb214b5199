import { ErrorCode } from '../../../../../../src/base/errors.js';
import { replayRulesDecisions } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, Outcome, RunState } from '../../harness.js';

const retry = { attemptsMax: 1 };

/** A shard with one worker, which remembers only one ended run. */
class Shard extends Harness {
  readonly session: number;

  /** If `earlier` is given, starts from a checkpoint of that shard. */
  constructor(earlier?: Shard, rules?: number) {
    super({ endedRunsMax: 1 });
    if (earlier !== undefined) {
      this.core.checkpoints.load(Buffer.concat(earlier.core.checkpoints.save()), this.nowMs);
      this.nextOffset = earlier.nextOffset;
    }
    this.acquire('me', rules);
    this.session = this.worker('w', { processors: ['p', 'sum'] });
  }

  /** Ends the dispatched attempts. Returns their runs. */
  end(outcome: taskd.Outcome): number[] {
    return this.take('dispatch').map(({ run, token }) => {
      this.report(this.session, { run, token, outcome });
      return run;
    });
  }

  /** Pushes older ended runs out of memory. */
  crowd(): void {
    for (let i = 0; i < 4; i++) this.client(encode.cancel(this.client(encode.submit({ processor: 'other' }))));
  }
}

/** Returns a parent whose summary has succeeded although its only part is dead. */
function summedUp(shard: Shard): { parent: number; part: number } {
  const parent = shard.client(encode.submit({ retry, policy: { parts: 1, summary: 'sum', allowFailures: true } }));
  const [part] = shard.end(Outcome.OUTCOME_FAILED);
  shard.end(Outcome.OUTCOME_SUCCEEDED);
  shard.crowd();
  return { parent, part: part! };
}

t.test('a parent that has succeeded stays in memory as long as its dead part', async (t) => {
  const first = new Shard();
  const [repaired, purged] = [summedUp(first), summedUp(first)];
  const shard = new Shard(first);
  shard.crowd();
  t.equal(shard.state(purged.parent), RunState.SUCCEEDED);
  shard.client(encode.purge(purged.part));
  shard.client(encode.replay(repaired.part));
  shard.end(Outcome.OUTCOME_SUCCEEDED);
  t.match(shard.dispatch(), { processor: 'sum', links: { parts: { succeeded: 1, failed: 0 } } });
  shard.crowd();
  t.same([shard.state(repaired.parent), shard.state(purged.parent)], [undefined, undefined]);
});

t.test('the next owner replays a parent that was repaired just before a checkpoint', async (t) => {
  const shard = new Shard();
  shard.client(encode.replay(summedUp(shard).part));
  const { run, token } = shard.dispatch();
  shard.append([encode.report({ run, token, outcome: Outcome.OUTCOME_SUCCEEDED })], BatchClass.WORKER);
  t.equal(new Shard(shard).dispatch().processor, 'sum');
});

t.test('a checkpoint keeps purged parts and the keys of dead letters', async (t) => {
  const first = new Shard();
  const keyed = { retry, idempotencyKey: 'k' };
  const parent = first.client(encode.submit({ ...keyed, policy: { parts: 2 } }));
  const [purged, dead] = first.end(Outcome.OUTCOME_FAILED);
  first.client(encode.purge(purged!));
  const rival = first.client(encode.submit({ ...keyed, processor: 'other' }));
  const shard = new Shard(first);
  for (const run of [parent, dead!]) t.equal(shard.state(shard.client(encode.replay(run))), undefined);
  shard.client(encode.cancel(rival));
  shard.client(encode.replay(parent));
  t.equal(shard.dispatch().links!.part, 1);
});

t.test('a part that succeeds while its app is deleted repeats no summary', async (t) => {
  const shard = new Shard();
  shard.client(encode.replay(summedUp(shard).part));
  shard.client({ type: taskd.RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
  shard.end(Outcome.OUTCOME_SUCCEEDED);
  t.same(shard.take('dispatch'), []);
});

t.test('under older rules, records keep their meaning', async (t) => {
  const shard = new Shard(undefined, replayRulesDecisions - 1);
  const keyed = { retry, idempotencyKey: 'k' };
  const parent = shard.client(encode.submit({ ...keyed, policy: { parts: 2 } }));
  shard.client(encode.cancel(shard.core.views.group(parent)!.parts[0]!.run));
  shard.client(encode.purge(shard.end(Outcome.OUTCOME_FAILED)[1]!));
  shard.client(encode.submit({ ...keyed, processor: 'other' }));
  const replay = shard.client(encode.replay(parent));
  const parts = shard.end(Outcome.OUTCOME_FAILED);
  t.equal(parts.length, 2, 'the key, the cancellation and the purge are ignored');
  for (const part of parts) shard.client(encode.replay(part));
  shard.end(Outcome.OUTCOME_SUCCEEDED);
  t.equal(shard.core.facts.fateOf(replay), 'dead');

  shard.pass(5_000, [shard.session]);
  const gone = shard.worker('gone', { processors: ['q'] });
  const broadcast = shard.client(encode.submit({ processor: 'q', policy: { broadcast: true } }));
  shard.core.detach(gone, true);
  shard.pass(15_000, [shard.session]);
  const [part] = shard.core.views.group(broadcast)!.parts;
  const refusal = { epoch: shard.core.epoch, run: part!.run, code: ErrorCode.NOT_FOUND, message: 'the worker is gone' };
  const value = taskd.RunRefused.encode(refusal).finish();
  shard.append([{ type: taskd.RecordType.RUN_REFUSED, value }], BatchClass.OWNER);
  t.equal(shard.core.views.group(broadcast)!.parts[0]!.state, RunState.REFUSED);
});
