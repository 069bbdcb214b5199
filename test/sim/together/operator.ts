/** Does what an operator does: to single runs, to jobs and to apps. */

import { ErrorCode } from '../../../src/base/errors.js';
import { worldEpochMs } from '../../../src/runtime/sim/sim-clock.js';
import { ifNotFound } from '../erasure/reader.js';
import type { Dice, Feature } from './features.js';
import type { Control, Known } from './ledger.js';
import { ofBudget } from './limit-rules.js';
import { apps, budgets } from './recipes.js';
import { User } from './user.js';

const { CONFLICT, NOT_FOUND, INVALID } = ErrorCode;
const [minuteMs, dayMs] = [60_000, 86_400_000];

export class Operator extends User {
  #rounds = 0;

  /** Takes each action of the seed a few times, at random times within `ms`. */
  async act(ms: number, onErased: (run: Known) => Promise<void>): Promise<void> {
    const { client, ledger } = this;
    const isFirst = ++this.#rounds === 1;
    const repeat = (feature: Feature, count: number, act: (dice: Dice) => Promise<unknown>) =>
      Array.from({ length: ledger.has(feature) ? count : 0 }, async (_, i) => {
        const dice = ledger.dice.for(feature, this.#rounds, i);
        await this.wait(dice.unit('time') * ms);
        await act(dice);
      });
    const toRuns = (
      feature: Feature,
      count: number,
      among: () => Promise<Known[]>,
      act: (run: Known) => Promise<unknown>,
    ) =>
      repeat(feature, count, async (dice) => {
        const run = dice.pick(...(await among())) as Known | undefined;
        if (run === undefined) return;
        run.actions.push(feature);
        ledger.note(`${feature} ${run}`);
        if (await this.try(() => act(run), CONFLICT, NOT_FOUND)) ledger.count(feature);
      });
    const busy = async () => [...ledger.runs.slice(-4), ...ledger.calls.slice(-3).flatMap(({ run }) => run.path)];
    // The more descendants a run has, the more likely it is.
    const tops = async () => ledger.runs.map(({ path }) => path.at(-1)!);
    const once = isFirst ? 1 : 0;
    await Promise.all([
      ...toRuns('cancel', 4, busy, async ({ id }) => ledger.saw(await client.runs.cancel(id))),
      ...toRuns('retryNow', 4, busy, ({ id }) => client.runs.retryNow(id)),
      ...toRuns(
        'replay',
        4,
        () => this.#deadLetters(),
        (run) => this.#replay(run),
      ),
      ...toRuns(
        'fromStep',
        3,
        async () => (await this.#deadLetters()).filter(({ did }) => did.has('write')),
        (run) => this.#replay(run, { fromStep: 'write' }),
      ),
      ...toRuns(
        'purge',
        2,
        () => this.#deadLetters(),
        ({ id }) => client.dead.purge(id),
      ),
      ...toRuns('erase', isFirst ? 2 : 8, isFirst ? busy : tops, async (run) => {
        await client.runs.erase(run.id, { withUndoIncomplete: true });
        run.did.set('erase', ledger.nowMs);
        await onErased(run);
      }),
      ...repeat('bulk cancel', once, () => this.try(() => this.#cancelAll())),
      ...repeat('pause', once, (dice) => this.#pause(dice)),
      ...repeat('paused worker', 1, (dice) => this.#pauseWorker(dice.pick('worker-1', 'worker-2'))),
      ...repeat('app limits', once, (dice) => this.#limitApp(dice)),
      ...repeat('budget limits', once, () => this.#limitBudget()),
      ...repeat('own limits', once, () => this.#limitTenant()),
      ...repeat('job limits', once, (dice) => this.#limitJob(dice.pick('j1', 'j2'))),
      ...repeat('backfill', once, () => this.#backfill()),
      ...repeat('split', 1, () => this.#splitOrMerge(isFirst)),
    ]);
  }

  /** Gives the apps a retention, and waits until it has removed the runs that have ended by now. */
  async expire(): Promise<void> {
    const [succeededMs, failedMs] = this.ledger.dice
      .for('retention')
      .pick([minuteMs, dayMs], [minuteMs, dayMs], [dayMs, minuteMs], [minuteMs, minuteMs]);
    for (const app of apps) await this.persist(() => this.client.apps.setRetention(app, { succeededMs, failedMs }));
    const expiring = this.ledger.runs.filter(
      ({ view }) => view && (['SUCCEEDED', 'CANCELLED'].includes(view.state) ? succeededMs : failedMs) === minuteMs,
    );
    for (const run of expiring) run.actions.push('retention');
    await this.wait(minuteMs + 1_000);
    for (const app of apps) await this.persist(() => this.client.apps.wipe(app));
    // A job's result stays for the job that runs after it, and a parent with its parts for the replay of a dead one.
    const isNeeded = (run: Known): boolean =>
      (run.has('jobs') && this.ledger.has('after')) ||
      ((run.isPart || run.view!.parts !== undefined) &&
        this.ledger.runs.some((other) => other.isDead && other.whole.origin === run.whole.origin));
    for (const run of expiring.filter((each) => !isNeeded(each))) {
      const kept = await this.persist(() => this.client.runs.get(run.id).catch(ifNotFound));
      if (kept !== undefined && !this.ledger.has('wrong clocks')) this.ledger.broken(`retention: ${run} is still kept`);
    }
  }

  /** Call this when nothing else changes the job any more. */
  async removeJob(): Promise<void> {
    const { client, ledger } = this;
    const job = ledger.recipes.get(ledger.dice.for('remove job').pick('j1', 'j2'))!;
    ledger.note(`removes the job ${job.name}`);
    await this.persist(() => client.jobs.remove(job.app, job.name).catch(ifNotFound));
    for (const run of ledger.runs) if (run.recipe === job) run.actions.push('remove job');
  }

  async #cancelAll(): Promise<void> {
    const selection = await this.client.bulk.runs('shop', 'cancel');
    for (const id of selection.ids) this.ledger.run(id).actions.push('bulk cancel');
    this.ledger.note(`cancels ${selection.ids}`);
    await selection.apply();
  }

  async #deadLetters(): Promise<Known[]> {
    const lists = await Promise.all(apps.map((app) => this.try(() => this.client.dead.list(app))));
    return lists.flatMap((list) => list?.value ?? []).map((view) => this.ledger.saw(view));
  }

  async #replay(dead: Known, options: { fromStep?: string } = {}): Promise<void> {
    const fromMs = this.ledger.nowMs;
    const replay = this.ledger.run((await this.client.dead.replay(dead.id, options)).id);
    this.ledger.note(`run ${replay.id} replays run ${dead.id}`);
    replay.recipe ??= dead.recipe;
    replay.replayOf = dead;
    replay.created ??= { fromMs, toMs: this.ledger.nowMs };
  }

  /** `set` resolves with false if it promises nothing. A change whose call has failed may still arrive, so it is repeated. */
  async #control(given: Omit<Control, 'fromMs' | 'toMs'>, set: () => Promise<unknown>, lift: () => Promise<unknown>) {
    const isSet = (await this.persist(set)) !== false;
    const fromMs = this.ledger.nowMs;
    this.ledger.note(`${given.name} begins`);
    await this.wait(1_500);
    if (isSet) this.ledger.controls.push({ ...given, fromMs, toMs: this.ledger.nowMs });
    this.ledger.note(`${given.name} ends`);
    await this.persist(lift);
  }

  #pause(dice: Dice): Promise<void> {
    const app = this.ledger.has('children in another app') ? dice.for('app').pick(...apps) : 'shop';
    const only = dice.pick<{ processor?: string }>({}, { processor: 'work' });
    const costOf: Control['costOf'] = ({ run, isSummary }) =>
      +(run.recipe!.app === app && (!only.processor || (!isSummary && run.settings.processor === only.processor)));
    return this.#control(
      { name: 'pause', limits: { concurrency: 0 }, costOf },
      async () => !(await this.client.apps.pause(app, only)).warning,
      () => this.client.apps.resume(app, only),
    );
  }

  async #pauseWorker(worker: string): Promise<void> {
    const { client, ledger } = this;
    const calledMs = ledger.nowMs;
    await this.persist(() => client.apps.pauseWorker('shop', worker));
    const fromMs = ledger.nowMs;
    ledger.note(`${worker} is paused`);
    await this.wait(2_500);
    const sure = { fromMs, toMs: ledger.nowMs };
    ledger.note(`resumes ${worker}`);
    await this.persist(() => client.apps.resumeWorker('shop', worker));
    ledger.workerPauses.push({ worker, fromMs: calledMs, toMs: ledger.nowMs, sure });
    ledger.count('paused worker');
  }

  #limitApp(dice: Dice): Promise<void> {
    const limits = dice.pick({ concurrency: 1 }, { concurrency: 2 }, { rate: { count: 2, perMs: 1_000 } });
    return this.#control(
      { name: 'app limits', limits, costOf: ({ run }) => +(run.recipe!.app === 'shop') },
      () => this.client.apps.setLimits('shop', limits),
      () => this.client.apps.setLimits('shop', {}),
    );
  }

  #limitBudget(): Promise<void> {
    const limits = { concurrency: 3 };
    return this.#control(
      { name: 'budget limits', limits, ...ofBudget('shop', 'pool') },
      () => this.client.budgets.put('shop', 'pool', limits),
      () => this.client.budgets.put('shop', 'pool', budgets.pool),
    );
  }

  #limitTenant(): Promise<void> {
    const limits = { concurrency: 2 };
    return this.#control(
      { name: 'own limits', limits, ...ofBudget('shop', 'seats', 'big') },
      () => this.client.budgets.put('shop', 'seats', { for: 'big', ...limits }),
      () => this.client.budgets.remove('shop', 'seats', { for: 'big' }).catch(ifNotFound),
    );
  }

  #limitJob(name: string): Promise<void> {
    const job = this.ledger.recipes.get(name)!;
    const limits = { concurrency: 1 };
    // Runs that have begun keep their places.
    const costOf: Control['costOf'] = ({ run, isStart }) => +(run.recipe === job && isStart);
    return this.#control(
      { name: 'job limits', limits, costOf },
      () => this.client.jobs.update('shop', name, limits),
      () => this.client.jobs.update('shop', name, { concurrency: job.settings.concurrency ?? null }),
    );
  }

  async #backfill(): Promise<void> {
    const period = { fromMs: worldEpochMs - 2_000, toMs: worldEpochMs - 1_000 };
    for (const { app, name } of this.ledger.roots.filter(({ settings }) => settings.everyMs || settings.cron)) {
      const runs = await this.try(() => this.client.jobs.backfill(app, name, period), INVALID);
      for (const { id } of runs?.value ?? []) this.ledger.run(id).actions.push('backfill');
    }
  }

  #splitOrMerge(isSplit: boolean): Promise<unknown> {
    const { apps } = this.client;
    return this.try<unknown>(() => (isSplit ? apps.split('shop', 2) : apps.merge('shop')), CONFLICT);
  }
}
