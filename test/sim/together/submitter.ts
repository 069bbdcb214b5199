/** Submits runs, puts jobs, and sends signals. */
import { ErrorCode } from '../../../src/base/errors.js';
import type { Submission } from '../../../src/model/job-definition.js';
import { ifNotFound } from '../erasure/reader.js';
import type { Known, Submit } from './ledger.js';
import { apps, budgets, budgetsOf, personal, type Recipe, taskOf } from './recipes.js';
import { User } from './user.js';

export class Submitter extends User {
  #number = 0;

  async prepare(): Promise<void> {
    const { client, ledger } = this;
    for (const app of apps) {
      await this.persist(() => client.apps.setLimits(app, {}));
      for (const name of budgetsOf(ledger.features))
        await this.persist(() => client.budgets.put(app, name, budgets[name]));
    }
    if (ledger.has('calendars')) await this.persist(() => client.calendars.put('shop', 'holidays', ['2026-12-25']));
    for (const job of this.#jobs)
      await this.persist(() =>
        client.jobs.put(job.app, job.name, { ...this.#settingsOf(job, 0), arguments: taskOf(job, 0) }),
      );
  }

  /** Makes `count` submissions at random times within `ms`. Then pauses the jobs, so that all runs can end. */
  async submit(count: number, ms: number, onCreated: (run: Known) => void): Promise<void> {
    const { ledger, client } = this;
    const submit = async (number: number): Promise<void> => {
      const dice = ledger.dice.for('submission', number);
      const recipe = ledger.roots[number % 6] ?? ledger.roots[number % 4]!;
      await this.wait(dice.unit('time') * ms);
      const run = await (recipe.features.has('jobs') ? this.#runJob(recipe) : this.#submit(recipe, number));
      if (run === undefined) return;
      onCreated(run);
      if (dice.pick(true, false)) await this.#signal(run);
    };
    const pause = async ({ app, name }: Recipe): Promise<void> => {
      await this.wait(ms);
      await this.persist(() => client.jobs.pause(app, name).catch(ifNotFound));
    };
    await Promise.all([...Array.from({ length: count }, () => submit(++this.#number)), ...this.#jobs.map(pause)]);
  }

  get #jobs(): Recipe[] {
    return this.ledger.roots.filter(({ features }) => features.has('jobs'));
  }

  /** Parts and children inherit the tenant. */
  #settingsOf({ name, settings }: Recipe, number: number): Recipe['settings'] {
    if (!this.ledger.has('per')) return settings;
    const customer = this.ledger.dice.for('tenant', name, number).pick('big', 'big', 'big', 'small');
    return { ...settings, labels: { ...settings.labels, customer } };
  }

  async #runJob(recipe: Recipe): Promise<Known | undefined> {
    const fromMs = this.ledger.nowMs;
    const answer = await this.try(
      () => this.client.jobs.run(recipe.app, recipe.name),
      ErrorCode.CONFLICT,
      ErrorCode.NOT_FOUND,
    );
    const created = { fromMs, toMs: this.ledger.nowMs };
    return answer && Object.assign(this.ledger.run(answer.value.id), { recipe, created });
  }

  /** Resolves with the run if it is a new one. A submission with an idempotency key may be the repeat of another. */
  async #submit(recipe: Recipe, next: number): Promise<Known | undefined> {
    const { ledger, client } = this;
    const { app, features } = recipe;
    const earlier = ledger.submits.filter((each) => each.recipe === recipe).map(({ number }) => number);
    const number = features.has('idempotencyKey') ? ledger.dice.for('repeat', next).pick(next, next, ...earlier) : next;
    const idempotencyKey = features.has('idempotencyKey') ? `${personal}-${number}` : undefined;
    const settings = { ...(this.#settingsOf(recipe, number) as Submission), ...(idempotencyKey && { idempotencyKey }) };
    const task = taskOf(recipe, number);
    const submit: Submit = { recipe, number, idempotencyKey, fromMs: ledger.nowMs, toMs: Number.POSITIVE_INFINITY };
    ledger.submits.push(submit);
    const answer = await this.try(() =>
      features.has('map')
        ? client.runs.map(app, { ...settings, items: [task, task] } as never)
        : client.runs.submit(app, { ...settings, arguments: task }),
    );
    if (answer === undefined) return undefined;
    const { id, isDuplicate = false, state } = answer.value;
    const run = ledger.run(id);
    Object.assign(submit, { run, isDuplicate, toMs: ledger.nowMs });
    ledger.note(`submission ${number} of ${recipe.name} ${isDuplicate ? 'is a duplicate of' : 'has'} run ${id}`);
    ledger.onPromise(true);
    if (isDuplicate) await this.#checkOutcome(run, state);
    return isDuplicate || run.created ? undefined : Object.assign(run, { recipe, created: submit });
  }

  /** Whoever repeats a submission can learn how its run has ended. */
  async #checkOutcome(run: Known, state: string | undefined): Promise<void> {
    if (!run.hasEnded || !this.ledger.isCalm(this.ledger.nowMs)) return;
    const found = await this.persist(() => this.client.runs.get(run.id).catch(ifNotFound));
    if (found !== undefined) return;
    this.ledger.count('duplicates of expired runs');
    if (state !== run.view!.state) this.ledger.broken(`duplicates: that of the expired ${run} has the state ${state}`);
  }

  async #signal(run: Known): Promise<void> {
    if (!run.has('signals')) return;
    const { CONFLICT, NOT_FOUND } = ErrorCode;
    if (await this.try(() => this.client.runs.signal(run.id, 'go', personal), CONFLICT, NOT_FOUND))
      run.did.set('signal', this.ledger.nowMs);
  }
}
