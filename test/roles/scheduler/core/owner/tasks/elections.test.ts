import { ErrorCode } from '../../../../../../src/base/errors.js';
import { atOnce } from '../../../../../../src/base/sliced.js';
import { dayMs, hourMs } from '../../../../../../src/base/typed-numbers.js';
import { replayRulesUndo } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { appTasksMax, offeredTasks } from '../../../../../../src/roles/scheduler/core/owner/sessions/offered-tasks.js';
import { absenceMs } from '../../../../../../src/roles/scheduler/core/tables/tasks/ranks.js';
import { TaskTable } from '../../../../../../src/roles/scheduler/core/tables/tasks/task-table.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness } from '../../harness.js';

type Declaration = taskd.TaskDeclaration.$Properties;

function offers(tasks: Declaration[], table = new TaskTable()) {
  const request = { appId, tasks, processors: tasks.map(({ name }) => name!) };
  return offeredTasks(taskd.AttachRequest.decode(taskd.AttachRequest.encode(request).finish()), table)!;
}

/** The task `p` of each release has the release's number as its timeout. */
class Deploys extends Harness {
  #workers = 0;

  static owned(): Deploys {
    const shard = new Deploys();
    shard.acquire();
    return shard;
  }

  start(release: number): number {
    return this.worker(`w${++this.#workers}`, { tasks: offers([{ name: 'p', timeoutMs: release }]) });
  }

  stop(session: number): void {
    this.core.detach(session, true);
    this.settle();
  }

  get release(): number | undefined {
    return this.core.tasks.find(appId, 'p')?.current?.timeoutMs;
  }

  get records(): number {
    return this.log.flatMap(({ records }) => records).filter(({ type }) => type === taskd.RecordType.TASK_DECLARED)
      .length;
  }
}

t.test('a new release holds at once, and an old process that restarts changes nothing', (t) => {
  const shard = Deploys.owned();
  const old = shard.start(1);
  shard.start(1);
  shard.start(2);
  t.equal(shard.release, 2);
  shard.stop(old);
  shard.start(1);
  shard.pass(2 * absenceMs);
  t.same([shard.release, shard.records], [2, 2]);
  t.end();
});

t.test('a rollback takes over when the last newer worker has left, and is then the newest', (t) => {
  const shard = Deploys.owned();
  shard.start(1);
  const [first, second] = [shard.start(2), shard.start(2)];
  shard.stop(first);
  t.equal(shard.release, 2);
  shard.stop(second);
  t.equal(shard.release, 1);
  for (let crashes = 0; crashes < 5; crashes++) shard.stop(shard.start(2));
  shard.start(2);
  shard.pass(2 * absenceMs);
  t.same([shard.release, shard.records], [1, 3]);
  t.end();
});

t.test('the highest release that is connected holds, and a draining worker counts as gone', (t) => {
  const shard = Deploys.owned();
  const [first, second, third] = [1, 2, 3].map((release) => shard.start(release));
  shard.core.draining(third!);
  shard.settle();
  t.equal(shard.release, 2);
  shard.stop(first!);
  shard.stop(second!);
  t.equal(shard.release, 2);
  shard.start(1);
  t.equal(shard.release, 1);
  t.end();
});

t.test('two declarations that are both connected for an hour are a problem', (t) => {
  const shard = Deploys.owned();
  const problems = (): unknown[] => {
    const found: unknown[] = [];
    atOnce(
      shard.core.problems.scan(
        shard.wallMs,
        () => true,
        ({ kind, reason }) => found.push([kind, reason]),
      ),
    );
    return found;
  };
  const old = shard.start(1);
  shard.pass(hourMs);
  shard.start(2);
  shard.pass(hourMs - 1_000);
  t.same(problems(), []);
  shard.pass(1_000);
  t.same(problems(), [['mixedReleases', { code: 'mixedReleases', names: ['p'], more: undefined }]]);
  shard.stop(old);
  t.same(problems(), []);
  t.end();
});

t.test('a new owner waits for the newer workers, and a checkpoint has the ranks', (t) => {
  const first = Deploys.owned();
  for (const release of [1, 2]) first.start(release);
  first.pass(2 * absenceMs);
  const shard = new Deploys();
  shard.core.checkpoints.load(Buffer.concat(first.core.checkpoints.save()), shard.nowMs);
  shard.nextOffset = first.nextOffset;
  shard.acquire();
  shard.start(1);
  shard.pass(absenceMs - 1_000);
  t.equal(shard.release, 2);
  shard.pass(1_001);
  t.equal(shard.release, 1);
  t.end();
});

t.test('a worker gets its claim answered, and runs, only when its new declaration is read back', (t) => {
  const shard = Deploys.owned();
  shard.client(encode.submit({}));
  const tasks = offers([{ name: 'p', timeoutMs: 1 }]);
  shard.core.attach({
    sessionId: 1,
    appId,
    workerId: 'w',
    incarnation: 1,
    processors: ['p'],
    capacity: 4,
    weight: 1,
    tasks,
  });
  shard.core.claim(1, { incarnation: 1, running: [], unreported: [], acknowledgedOffset: undefined }, shard.nowMs);
  shard.core.ping(1, shard.nowMs, shard.nowMs);
  shard.core.caughtUp(shard.nextOffset, shard.nowMs, shard.nowMs);
  const records = shard.core.decide(shard.wallMs, shard.nowMs);
  t.same(shard.core.decide(shard.wallMs, shard.nowMs), []);
  shard.drain();
  t.same([records.length, shard.take('claimed')], [1, []]);
  shard.append(records, BatchClass.OWNER);
  shard.settle();
  t.same([shard.take('claimed').length, shard.take('dispatch').length], [1, 1]);
  t.end();
});

t.test('more connected declarations than ranks do not replace each other for ever', (t) => {
  const shard = Deploys.owned();
  for (let release = 1; release <= 120; release++) shard.start(release);
  shard.pass(2 * absenceMs);
  t.same([shard.release, shard.records], [120, 120]);
  t.end();
});

t.test('a task that has become an ordinary processor is withdrawn, and keeps its ranks', (t) => {
  const shard = Deploys.owned();
  for (const release of [1, 2]) shard.stop(shard.start(release));
  shard.pass(2 * absenceMs);
  t.equal(shard.release, 2, 'without workers, the last one stays');
  shard.worker('plain');
  t.equal(shard.release, undefined);
  shard.start(2);
  shard.start(1);
  t.equal(shard.release, 2);
  t.end();
});

t.test('a task without workers is forgotten after days, unless a run needs it', (t) => {
  const shard = Deploys.owned();
  shard.stop(shard.start(1));
  const run = shard.client(encode.submit({}));
  const skipTime = shard.core.skips.skip.bind(shard.core.skips);
  const skipDays = (count: number): void => {
    for (let day = 0; day < count; day++) {
      skipTime(dayMs);
      shard.pass(1_000);
    }
  };
  skipDays(4);
  t.equal(shard.release, 1);
  shard.client(encode.cancel(run));
  skipDays(2);
  t.equal(shard.release, undefined);
  t.end();
});

t.test('removing an app drops its tasks, except those of connected workers', (t) => {
  const shard = Deploys.owned();
  shard.start(1);
  shard.stop(shard.worker('other', { processors: ['q'], tasks: offers([{ name: 'q' }]) }));
  shard.client({ type: taskd.RecordType.APP_DELETE, value: taskd.AppDelete.encode({ appId }).finish() });
  t.same([...shard.core.tasks.ofApp(appId).keys()], ['p']);
  t.end();
});

t.test('older rules ignore a declaration', (t) => {
  const shard = new Harness();
  shard.acquire('me', replayRulesUndo);
  const declared = { epoch: shard.core.epoch, appId, name: 'p', declaration: { name: 'p' }, hash: 'h' };
  const record = { type: taskd.RecordType.TASK_DECLARED, value: taskd.TaskDeclared.encode(declared).finish() };
  shard.append([record], BatchClass.OWNER);
  t.equal(shard.core.tasks.find(appId, 'p'), undefined);
  t.end();
});

t.test('an extra shard copies the choice of the home shard before it leases', (t) => {
  const home = Deploys.owned();
  const extra = new Deploys({ homeTasks: () => home.core.tasks });
  extra.acquire();
  home.start(1);
  extra.start(3);
  t.equal(extra.release, 1);
  home.start(2);
  extra.append([encode.submit({})], BatchClass.CLIENT);
  const records = extra.core.decide(extra.wallMs, extra.nowMs);
  t.same(
    records.map(({ type }) => type),
    [taskd.RecordType.TASK_DECLARED],
  );
  extra.append(records, BatchClass.OWNER);
  extra.settle();
  t.same([extra.release, extra.take('dispatch').length], [2, 1]);
  t.end();
});

t.test('a default in the schema that differs in each process makes no new declaration', (t) => {
  const hash = (id: object): string =>
    offers([{ name: 'p', schema: JSON.stringify({ properties: { id } }) }]).get('p')!.hash;
  t.equal(hash({ type: 'string', default: 'a' }), hash({ type: 'string', default: 'b' }));
  t.equal(hash({ examples: ['a'], example: 'a' }), hash({ examples: ['b'], example: 'b' }), 'nor does an example');
  t.not(hash({ type: 'string' }), hash({ type: 'number' }));
  t.end();
});

t.test('the order of tags makes no new declaration', (t) => {
  const hash = (...tags: string[]): string => offers([{ name: 'p', policy: { tags } }]).get('p')!.hash;
  t.equal(hash('a', 'b'), hash('b', 'a'));
  t.not(hash('a', 'b'), hash('a', 'c'));
  t.end();
});

t.test('a bad declaration is refused with the name of its task', (t) => {
  const bad: [Declaration, RegExp][] = [
    [{ priority: 10 }, /priority is 10/],
    [{ retry: { attemptsMax: 101 } }, /101 attempts/],
    [{ policy: { concurrency: 2 } }, /give a key too/],
    [{ policy: { ordered: true, concurrency: 2 }, computed: ['key'] }, /one at a time/],
    [{ policy: { map: true } }, /can't be a map/],
    [{ computed: ['priority'] }, /can be computed/],
    [{ schema: '{' }, /not JSON/],
    [{ schema: JSON.stringify('x'.repeat(70_000)) }, /at most 65536/],
  ];
  for (const [fields, cause] of bad) {
    const message = new RegExp(`^task "q": .*${cause.source}`);
    t.throws(() => offers([{ name: 'p' }, { name: 'q', ...fields }]), { code: ErrorCode.INVALID, message });
  }
  const table = new TaskTable();
  for (let i = 0; i < appTasksMax; i++)
    table.declared(new taskd.TaskDeclared({ appId, name: `t${i}`, hash: 'h', declaration: { name: `t${i}` } }), i, 0);
  t.throws(() => offers([{ name: 'p' }], table), { code: ErrorCode.QUOTA, message: /task "p".*5000 tasks/ });
  t.equal(offers([{ name: 't0', priority: 1 }], table).size, 1);
  t.end();
});
