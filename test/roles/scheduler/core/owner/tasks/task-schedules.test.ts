import { dayMs } from '../../../../../../src/base/typed-numbers.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { offeredTasks } from '../../../../../../src/roles/scheduler/core/owner/sessions/offered-tasks.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness } from '../../harness.js';

const slow = { name: 'p', processor: 'p', cron: `every ${1_000 * dayMs}` };

class Schedules extends Harness {
  #workers = 0;

  static owned(): Schedules {
    const shard = new Schedules();
    shard.acquire();
    return shard;
  }

  offers(job?: taskd.JobPut.$Properties) {
    const request = { appId, tasks: [{ name: 'p', job: job ?? null }], processors: ['p'] };
    return offeredTasks(taskd.AttachRequest.decode(taskd.AttachRequest.encode(request).finish()), this.core.tasks);
  }

  start(job?: taskd.JobPut.$Properties): number {
    return this.worker(`w${++this.#workers}`, { tasks: this.offers(job), isStarting: true });
  }

  /** Attaches a worker, and stores the decisions of one round, which elects its declaration. */
  elect(job?: taskd.JobPut.$Properties): void {
    const worker = { sessionId: 99, appId, workerId: 'late', incarnation: 1, capacity: 1, weight: 1 };
    this.core.attach({ ...worker, processors: ['p'], tasks: this.offers(job) });
    this.append(this.core.decide(this.wallMs, this.nowMs), BatchClass.OWNER);
  }

  get job() {
    return this.core.views.job(appId, 'p');
  }

  /** A new owner that has loaded a checkpoint of this shard. */
  successor(): Schedules {
    const shard = new Schedules();
    shard.core.checkpoints.load(Buffer.concat(this.core.checkpoints.save()), this.nowMs);
    Object.assign(shard, { nextOffset: this.nextOffset, nowMs: this.nowMs }).acquire();
    shard.settle();
    return shard;
  }
}

t.test('a checkpoint knows whether a job follows its task', (t) => {
  const jobAfterDeploy = (isEdited: boolean) => {
    const first = Schedules.owned();
    first.start(slow);
    if (isEdited) first.client(encode.put(slow));
    const shard = first.successor();
    shard.start();
    return shard.job?.name;
  };
  t.same([jobAfterDeploy(false), jobAfterDeploy(true)], [undefined, 'p']);
  t.end();
});

t.test('a new owner retires the job that its predecessor had no time to retire', (t) => {
  const shard = Schedules.owned();
  shard.start(slow);
  shard.elect();
  t.equal(shard.job?.name, 'p');
  t.equal(shard.successor().job, undefined);
  t.end();
});

t.test("a person's put wins over a schedule that is stored at the same moment", (t) => {
  const shard = Schedules.owned();
  shard.elect(slow);
  const batch = shard.core.decide(shard.wallMs, shard.nowMs);
  t.equal(batch.at(-1)!.type, taskd.RecordType.JOBS_CHANGED);
  shard.append([encode.put({ ...slow, priority: 5 })], BatchClass.CLIENT);
  shard.append(batch, BatchClass.OWNER);
  shard.settle();
  t.equal(shard.job!.priority, 5);
  t.end();
});

t.test('a declaration brings no job with another name or processor, and does not keep the arguments', (t) => {
  const shard = Schedules.owned();
  for (const other of [{ name: 'q' }, { processor: 'q' }])
    t.throws(() => shard.start({ ...slow, ...other }), /must have the task's name/);
  const job = { ...slow, arguments: Buffer.from('"secret"') };
  shard.start(job);
  const { version } = shard.job!;
  shard.start(job);
  t.same([shard.job!.version, shard.core.tasks.find(appId, 'p')!.current!.job!.arguments!.length], [version, 0]);
  t.end();
});
