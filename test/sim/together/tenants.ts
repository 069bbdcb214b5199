/** Stories of tenants. Three take place beside the first round, and `shareKey` after the last. */
import { ErrorCode } from '../../../src/base/errors.js';
import type { Submission } from '../../../src/model/job-definition.js';
import { ifNotFound } from '../erasure/reader.js';
import { roundMs } from './cluster.js';
import type { Known } from './ledger.js';
import { ofBudget } from './limit-rules.js';
import { budgets, exhaustedMs, shortageOf, type Tenant, taskOf } from './recipes.js';
import { User } from './user.js';

const hourMs = 3_600_000;
const trialLimits = { rate: { count: 1, perMs: hourMs } };
const floodRuns = 16;

export class Tenants extends User {
  /** Above the numbers of all other submissions. */
  #number = 100;

  async prepare(): Promise<void> {
    if (this.ledger.has('trial tenant'))
      await this.persist(() => this.client.budgets.put('shop', 'calls', { for: 'trial', ...trialLimits }));
  }

  /** `trouble` resolves when the faults are over. */
  async act(trouble: Promise<unknown>): Promise<void> {
    const { ledger } = this;
    await Promise.all([
      trouble,
      ledger.has('trial tenant') && this.#upgrade(trouble),
      ledger.has('flooding tenant') && this.#flood(),
      ledger.has('throttled tenant') && this.#throttle(),
    ]);
  }

  /**
   * One tenant exhausts its account, and has a backlog on a key with limits. Other runs of the key must pass that backlog
   * (`checkIdleness`), except the tenant's own (`checkPassing`).
   */
  async shareKey(): Promise<void> {
    const { client, ledger } = this;
    const shortage = shortageOf(ledger.dice);
    const budget = shortage === 'rate' ? 'calls' : 'seats';
    const limits = shortage === 'rate' ? trialLimits : { concurrency: 1 };
    while (!ledger.isCalm(ledger.nowMs)) await this.wait(500);
    await this.persist(() => client.budgets.put('shop', budget, budgets[budget]));
    await this.persist(() => client.budgets.put('shop', budget, { for: 'exhausted', ...limits }));
    const fromMs = ledger.nowMs;
    const ends: Promise<Known>[] = [];
    const submit = async (name: string, customer: Tenant | undefined, count: number): Promise<void> => {
      for (const { id } of await this.#submit(name, customer, count))
        ends.push(this.persist(async () => ledger.saw(await client.runs.result(id))));
    };
    await this.wait(1);
    await submit('exhausting', 'exhausted', 1);
    await submit('charged', 'exhausted', 3);
    await submit('free', 'exhausted', 1);
    await submit('charged', 'bystander', 2);
    await submit('free', undefined, 1);
    await this.wait(exhaustedMs);
    const account = ofBudget('shop', budget, 'exhausted');
    ledger.controls.push({ name: 'tenants on one key', limits, ...account, fromMs, toMs: ledger.nowMs });
    await this.persist(() => client.budgets.remove('shop', budget, { for: 'exhausted' }));
    await Promise.all(ends);
  }

  /** A tenant may start one run in an hour. Its backlog ends only if its upgrade reaches that. */
  async #upgrade(trouble: Promise<unknown>): Promise<void> {
    const { client, ledger } = this;
    const account = ofBudget('shop', 'calls', 'trial');
    const fromMs = ledger.nowMs;
    await this.wait(1);
    await Promise.all([trouble, this.wait(roundMs / 2), this.#submit('trial', 'trial', 3)]);
    const hasStarted = ledger.calls.some((call) => account.costOf(call) > 0);
    const { rate, spent } = await this.persist(() => client.budgets.get('shop', 'calls', { for: 'trial' }));
    if (rate?.perMs !== hourMs || (hasStarted && spent === 0 && !ledger.has('wrong clocks')))
      ledger.broken(`accounts: the tenant on trial has spent ${spent} of ${JSON.stringify(rate)}`);
    ledger.controls.push({ name: 'trial tenant', limits: trialLimits, ...account, fromMs, toMs: ledger.nowMs });
    const upgrade = ledger.dice.for('upgrade').pick(
      () => client.budgets.put('shop', 'calls', { for: 'trial', rate: budgets.calls.rate }),
      () => client.budgets.remove('shop', 'calls', { for: 'trial' }).catch(ifNotFound),
    );
    await this.persist(upgrade);
  }

  async #flood(): Promise<void> {
    await this.wait(this.ledger.dice.unit('flood') * roundMs);
    await this.#submit('flood', 'flooding', floodRuns);
    await this.#submit('flood', 'modest', 1);
  }

  /** A tenant's first run throws a long throttle. Its second run and a neighbour's come after that. */
  async #throttle(): Promise<void> {
    const { client, ledger } = this;
    const [thrower] = await this.#submit('throttled', 'throttled', 1);
    await this.#until(() => ledger.throttles.some(({ call }) => call.tenant === 'throttled'), thrower);
    await this.wait(700);
    const [held] = await this.#submit('throttled', 'throttled', 1);
    const [neighbour] = await this.#submit('throttled', 'neighbour', 1);
    await this.#until(() => neighbour!.calls.length > 0, neighbour);
    await this.wait(500);
    // The throttle was to hold until now. Ending it keeps the seed short.
    for (const throttle of ledger.throttles.filter(({ call }) => call.tenant === 'throttled'))
      throttle.toMs = Math.min(throttle.toMs, ledger.nowMs);
    if (held !== undefined)
      await this.try(() => client.runs.retryNow(held.id), ErrorCode.CONFLICT, ErrorCode.NOT_FOUND);
  }

  /** Gives up if the run may not exist, or if the operator has acted on it. */
  async #until(isDone: () => boolean, run: Known | undefined): Promise<void> {
    while (run?.actions.length === 0 && this.ledger.isCalm() && !isDone()) await this.wait(100);
  }

  /** If the recipe has no key, each run gets its own. Omits the runs whose submissions have failed. */
  async #submit(name: string, customer: Tenant | undefined, count: number): Promise<Known[]> {
    const { client, ledger } = this;
    const recipe = ledger.recipes.get(name)!;
    const submit = async (): Promise<Known[]> => {
      const [fromMs, task] = [ledger.nowMs, taskOf(recipe, ++this.#number)];
      const settings = {
        key: `own-${task.number}`,
        ...(recipe.settings as Submission),
        ...(customer && { labels: { customer } }),
      };
      const answer = await this.try(() => client.runs.submit('shop', { ...settings, arguments: task }));
      if (answer === undefined) return [];
      ledger.note(`the tenant ${customer} has run ${answer.value.id}`);
      return [Object.assign(ledger.run(answer.value.id), { recipe, created: { fromMs, toMs: ledger.nowMs } })];
    };
    return (await Promise.all(Array.from({ length: count }, submit))).flat();
  }
}
