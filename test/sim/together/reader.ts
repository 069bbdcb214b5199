/** A read sees what was acknowledged before it began, whichever client wrote it. */
import type { TaskdClient } from '../../../src/client/client.js';
import { all, ifNotFound } from '../erasure/reader.js';
import { roundMs } from './cluster.js';
import { User } from './user.js';

/** Each resolves with a truthy value if it has seen the write. */
type Reads = Record<string, () => Promise<unknown>>;

const processor = 'absent';
const states = ['SCHEDULED', 'READY'] as const;

/** Each story has a new app without workers, so only its own writes change the answers. A failed write ends it. */
export class Reader extends User {
  /** Writes with `writer`, and reads with its own client. */
  async follow(writer: TaskdClient): Promise<void> {
    const stories = [this.#runs, this.#runs, this.#runs, this.#job, this.#budget];
    await Promise.all(
      stories.map(async (story, i) => {
        const app = `new-${i}`;
        await this.wait(this.ledger.dice.unit(app) * roundMs);
        await this.try(() => story.call(this, writer, app));
      }),
    );
  }

  async #runs(writer: TaskdClient, app: string): Promise<void> {
    const { apps, runs } = this.client;
    const lists = (count: number): Reads => ({
      'runs.list': async () => (await runs.list(app, { states })).length === count,
      'runs.search': async () => (await all(runs.search({ app, states }))).length === count,
      'runs.search in all apps': async () => (await all(runs.search({ labels: { app }, states }))).length === count,
      'runs.count': async () => (await runs.count({ app, states })).total === count,
    });
    const submit = async (count: number, idempotencyKey?: string): Promise<string> => {
      const { id } = await writer.runs.submit(app, {
        processor,
        labels: { app },
        ...(idempotencyKey && { idempotencyKey }),
      });
      // A clock that jumps can end the time of a key.
      const holdsKey = idempotencyKey !== undefined && !this.ledger.has('wrong clocks');
      await this.#check(`the submission of run ${id} in ${app}`, {
        ...lists(count),
        'apps.list': async () => (await apps.list()).some(({ name }) => name === app),
        'runs.get': () => runs.get(id),
        ...(holdsKey && {
          'runs.withKey': () => runs.withKey(app, idempotencyKey),
          'runs.signal by key': () => runs.signal({ app, idempotencyKey }, 'go', 1).then(() => true),
        }),
      });
      return id;
    };
    const id = await submit(1);
    await submit(2, 'order');
    await submit(3);
    await writer.runs.signal(id, 'go', 1);
    await this.#check(`the signal to run ${id}`, {
      'runs.timeline': async () => (await runs.timeline(id)).inbox.length > 0,
    });
    await writer.runs.cancel(id);
    await this.#check(`the cancel of run ${id}`, {
      ...lists(2),
      // An ended run may be forgotten.
      'runs.get': async () => (await runs.get(id).catch(ifNotFound))?.state !== 'READY',
    });
  }

  async #job(writer: TaskdClient, app: string): Promise<void> {
    const { jobs, runs } = this.client;
    const reads = (count: number): Reads => ({
      'jobs.get': async () => ((await jobs.get(app, 'job').catch(ifNotFound)) ? 1 : 0) === count,
      'jobs.list': async () => (await jobs.list(app)).length === count,
      'jobs.search': async () => (await jobs.search()).filter((job) => job.app === app).length === count,
    });
    await writer.jobs.put(app, 'job', { processor });
    await this.#check(`the job of ${app}`, reads(1));
    const { id } = await writer.jobs.run(app, 'job');
    await this.#check(`the job's run ${id}`, { 'runs.cancel': () => runs.cancel(id) });
    await writer.jobs.remove(app, 'job');
    await this.#check(`the removal of the job of ${app}`, reads(0));
  }

  async #budget(writer: TaskdClient, app: string): Promise<void> {
    const { budgets } = this.client;
    for (const concurrency of [1, 2]) {
      await writer.budgets.put(app, 'pool', { concurrency });
      await this.#check(`the budget of ${concurrency} in ${app}`, {
        'budgets.get': async () => (await budgets.get(app, 'pool')).concurrency === concurrency,
        'budgets.list': async () => (await budgets.list(app))[0]?.concurrency === concurrency,
      });
    }
    await writer.runs.submit(app, { processor, uses: { pool: 1 } });
    await this.#check(`the run that uses the budget of ${app}`, {
      'budgets.get': async () => (await budgets.get(app, 'pool')).waiting === 1,
    });
  }

  /** Begins all reads at once, so that none gives the owner time for another. NOT_FOUND is a stale answer. */
  async #check(write: string, reads: Reads): Promise<void> {
    this.ledger.note(`${write} is acknowledged`);
    await Promise.all(
      Object.entries(reads).map(async ([name, read]) => {
        const answer = await this.try(() => read().catch(ifNotFound));
        if (answer && !answer.value) this.ledger.broken(`reads: ${name} has missed ${write}`);
        this.ledger.count(answer ? 'reads after writes' : 'failed reads');
      }),
    );
  }
}
