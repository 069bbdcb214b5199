/** The limits that the apps of a shard share: one app's flood must not push out what the others have. */
import { atOnce } from '../../../../../../src/base/sliced.js';
import { replayRulesNewest, replayRulesShares } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import { SeededRandom } from '../../../../../../src/runtime/seeded-random.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import { cases } from '../../../../../support/cases.js';
import t from '../../../../../support/tap.js';
import { encode, everyPlanner, Harness, Outcome, RunState } from '../../harness.js';

const [billing, shop, mail] = [1, 2, 3];

class Shard extends Harness {
  readonly #sessions = new Map<number, number>();

  constructor(deadLettersMax: number, rules = replayRulesNewest) {
    super({ deadLettersMax });
    this.acquire('me', rules);
  }

  /** Submits runs, and fails their first attempts. Returns their ids. */
  fail(appId: number, count = 1, attemptsMax = 1): number[] {
    const session = this.#sessions.get(appId) ?? this.worker(`w${appId}`, { appId, capacity: 1_000 });
    this.#sessions.set(appId, session);
    const submit = encode.submit({ appId, retry: { attemptsMax, delaysMs: [3_600_000] } });
    const first = this.append(Array(count).fill(submit), BatchClass.CLIENT);
    for (let failed = 0; failed < count;) {
      this.settle();
      const dispatches = this.effects.splice(0).filter((effect) => effect.kind === 'dispatch');
      if (dispatches.length === 0) throw new Error('no run was leased');
      const reports = dispatches.map(({ run, token }) => ({ run, token, outcome: Outcome.OUTCOME_FAILED }));
      this.append(this.core.report(session, reports), BatchClass.OWNER);
      failed += reports.length;
    }
    this.settle();
    return Array.from({ length: count }, (_, i) => first + i);
  }

  upgrade(): void {
    this.acquire();
    this.#sessions.clear();
  }
}

function lettersOf({ views }: ShardCore, appId: number): number[] {
  const { runs } = views.runs({ appId, states: [RunState.DEAD], job: '', before: undefined, max: 100 });
  return runs.map(({ run }) => run).reverse();
}

t.test('a flood of dead letters pushes out only those of its own app', async (t) => {
  const shard = new Shard(4);
  const [letter] = shard.fail(billing);
  const flood = shard.fail(shop, 10);
  t.same([lettersOf(shard.core, billing), lettersOf(shard.core, shop)], [[letter], flood.slice(-3)]);
  t.equal(shard.core.deadLettersDroppedTotal, 7);
  const late = shard.fail(mail);
  t.same([lettersOf(shard.core, mail), lettersOf(shard.core, shop)], [late, flood.slice(-2)], 'a newcomer gets room');
  t.ok(shard.state(shard.client(encode.replay(letter!))), 'the replay creates a run');
});

t.test('of apps with equally many, the one with the oldest dead letter gives way', async (t) => {
  const shard = new Shard(2);
  const letters = [shop, billing, mail].map((app) => shard.fail(app));
  t.same(
    [shop, billing, mail].map((app) => lettersOf(shard.core, app)),
    [[], ...letters.slice(1)],
  );
});

t.test('under earlier rules the oldest of all is dropped, also in a replay after the upgrade', async (t) => {
  const shard = new Shard(3, replayRulesShares - 1);
  shard.fail(billing);
  const spared = shard.fail(mail);
  shard.fail(shop, 2);
  shard.upgrade();
  const flood = shard.fail(shop, 5);
  for (const core of [shard.core, shard.replica({ deadLettersMax: 3 })]) {
    t.same(
      [billing, mail, shop].map((app) => lettersOf(core, app)),
      [[], spared, flood.slice(-2)],
    );
  }
});

t.test('the owner, a replay and each frozen checkpoint keep the dead letters that a simple model keeps', async (t) => {
  const [apps, max] = [[1, 2, 3, 4, 5], 8];
  for (let seed = 1; seed <= cases(30); seed++) {
    const random = new SeededRandom(seed);
    const shard = new Shard(max);
    let model: { app: number; run: number }[] = [];
    const ofApp = (app: number): number[] => model.filter((each) => each.app === app).map(({ run }) => run);
    const step = (): void => {
      const [app, choice] = [apps[random.below(1 + random.below(apps.length))]!, random.below(20)];
      if (choice < 16) {
        model.push({ app, run: shard.fail(app)[0]! });
        const most = Math.max(...apps.map((each) => ofApp(each).length));
        const dropped = model.length > max && model.find((each) => ofApp(each.app).length === most);
        model = model.filter((each) => each !== dropped);
      } else if (choice < 19 && model.length > 0) {
        const { app: appId, run } = model.splice(random.below(model.length), 1)[0]!;
        const value = taskd.RunErase.encode({ appId, runs: [run] }).finish();
        shard.client(choice < 18 ? encode.purge(run) : { type: taskd.RecordType.RUN_ERASE, value });
      } else {
        shard.client({ type: taskd.RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId: app }).finish() });
        model = model.filter((each) => each.app !== app);
      }
    };
    const checkpoints = Array.from({ length: 10 }, () => {
      const [parts, batches] = [[] as Uint8Array[], shard.log.length];
      const frozen = shard.core.checkpoints.freeze({ add: (part) => parts.push(part) }, { bytes: 2 ** 30, freezes: 0 });
      atOnce(frozen.whileStill());
      for (let i = 0; i < 6; i++) step();
      atOnce(frozen.afterwards());
      frozen.end();
      return { parts, batches };
    });
    const loaded = checkpoints.map(({ parts, batches }) => {
      const core = new ShardCore(shard.nowMs, { planner: everyPlanner, deadLettersMax: max });
      core.checkpoints.load(parts, shard.nowMs);
      for (const batch of shard.log.slice(batches)) core.replay(batch, shard.nowMs);
      return core;
    });
    const cores = [shard.core, shard.replica({ deadLettersMax: max, endedRunsMax: 1 }), ...loaded];
    t.same(
      cores.map((core) => apps.map((app) => lettersOf(core, app))),
      cores.map(() => apps.map(ofApp)),
      `seed ${seed}`,
    );
  }
});

t.test("a flood of failures leaves another app's run its failed attempts, also after a checkpoint", async (t) => {
  const attemptsOf = ({ views }: ShardCore, run: number): number => views.journal(run, 0, 10)!.attempts.length;
  const shard = new Shard(10);
  const [waiting] = shard.fail(billing, 1, 2);
  const flood = shard.fail(shop, 19_999, 2);
  const loaded = new ShardCore(shard.nowMs, { planner: everyPlanner });
  loaded.checkpoints.load(shard.core.checkpoints.save(), shard.nowMs);
  const batches = shard.log.length;
  shard.fail(shop, 2, 2);
  for (const batch of shard.log.slice(batches)) loaded.replay(batch, shard.nowMs);
  for (const core of [shard.core, loaded]) {
    t.same(
      [waiting!, ...flood.slice(0, 3)].map((run) => attemptsOf(core, run)),
      [1, 0, 0, 1],
    );
  }
});
