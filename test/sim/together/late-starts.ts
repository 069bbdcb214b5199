/** The story of the feature `late leases`. The usual periods of the budgets are over before most takeovers are. */
import type { Submission } from '../../../src/model/job-definition.js';
import { shardOf } from '../budgets/notes.js';
import type { Cluster } from './cluster.js';
import { ofBudget } from './limit-rules.js';
import { budgets, taskOf } from './recipes.js';
import { User } from './user.js';

const limits = { rate: { count: 6, perMs: 15_000 } };
/** Enough to exceed the rate, also in full batches. */
const backlog = 7;
/** The owner is replaced within this time: while the leases are on their way, or some checkpoints after the starts. */
const lateMs = 5_000;

export class LateStarts extends User {
  /** Late starts use up a rate, and the owner is replaced. `checkLimits` fails if the backlog then starts too early. */
  async act(cluster: Cluster): Promise<void> {
    const { client, ledger } = this;
    const recipe = ledger.recipes.get('late')!;
    // Earlier starts must have left the budget's period.
    await this.wait(2 * budgets.quota.rate.perMs);
    await this.persist(() => client.budgets.put('shop', 'quota', limits));
    const fromMs = ledger.nowMs;
    cluster.delayLeases(lateMs);
    const submit = async (number: number): Promise<string> => {
      const submission = { ...(recipe.settings as Submission), arguments: taskOf(recipe, number) };
      const { id } = await this.persist(() => client.runs.submit('shop', submission));
      return Object.assign(ledger.run(id), { recipe, created: { fromMs, toMs: ledger.nowMs } }).id;
    };
    const [id] = await Promise.all(Array.from({ length: backlog }, (_, i) => submit(i + 1)));
    await this.wait(ledger.dice.unit('time of replacement') * lateMs);
    cluster.replaceOwner(shardOf(id!));
    await this.wait(limits.rate.perMs + 2_000);
    ledger.controls.push({ name: 'late leases', limits, ...ofBudget('shop', 'quota'), fromMs, toMs: ledger.nowMs });
    await this.persist(() => client.budgets.put('shop', 'quota', budgets.quota));
  }
}
