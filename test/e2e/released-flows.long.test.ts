/** Flows that a release left halfway, by `kill -9`, end rightly with this tree, and repeat no stored step. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { type Flow, flowApps, flows, flowsDueMs } from '../support/released-flows.js';
import { clusters, releasesFolder } from '../support/released-folders.js';
import { signalApps, signalFlows } from '../support/released-signals.js';
import t from '../support/tap.js';
import { reopen } from './released-checks.js';

/** For each run: its value or else its state, and the steps that this tree executes. Those return 'new'. */
const ends: Record<string, [end: unknown, steps: string[]]> = {
  sleeping: [['old', 'old', 'new'], ['last']],
  waiting: [['old', 'dan', 'new'], ['last']],
  'timing out': ['no vote', []],
  'after a race': ['ann', []],
  'with an inbox': [['ann'], []],
  calling: [['old', 'old', 'new'], []],
  retrying: [['old', 'new'], ['flaky']],
  'retrying in vain': [['old', 'StepFailed'], ['flaky']],
  'after a failure': [['the bank is closed', 'new'], ['apologize']],
  'in a step': [['old', 'new'], ['slow']],
  'not yet cancelled': ['CANCELLED', ['refund', 'flaky', 'apologize']],
  'undoing, before a retry': ['CANCELLED', ['flaky', 'apologize']],
  'undoing, in a step': ['CANCELLED', ['slow', 'apologize']],
};

/** Some of the flows, with patches and further waits. */
const changedFlows: Record<string, Flow> = {
  sleep: async (_args, { step, sleep, patched }) => {
    const patches = [await patched('at the start')];
    await step('first', () => 'new');
    patches.push(await patched('between the steps'));
    await step('second', () => 'new');
    patches.push(await patched('before the sleep'));
    await sleep('nap', 1);
    return [...patches, await patched('after the sleep')];
  },
  wait: async (_args, { step, waitFor, patched }) => {
    await step('first', () => 'new');
    const vote = async (): Promise<unknown> => (await waitFor('vote'))?.value;
    return [await patched('before the wait'), await vote(), await patched('after the wait'), await vote()];
  },
  vote: async (_args, { waitFor, sleep }) => {
    const first = await waitFor('vote');
    await sleep('nap', 1);
    return [first, await waitFor('vote'), await waitFor('vote')].map((signal) => signal?.value);
  },
};

/** In `decided from the inbox`, the release let the later signal win. */
const branches: Record<string, unknown> = {
  'decided from the inbox': 'approve by old',
  'decided in open waits': 'reject by old',
  'decided by the timer': 'escalate by old',
  'decided without a worker': 'reject by new',
  'before its race': 'reject by new',
  'open, with an inbox': ['reject by new', 'note 1', 'note 2', 'note 3'],
};

const afterDueMs = flowsDueMs + 300_000;

// 0.1.0 has no steps.
for (const release of readdirSync(releasesFolder).filter((name) => name !== '0.1.0')) {
  for (const { name, size } of clusters) {
    const prefix = join(releasesFolder, release, `flows-${name}`);

    await t.test(`the flows of ${release} end: ${name}`, async (t) => {
      const {
        client: { runs },
        idOf,
        endOf,
        startWorker,
      } = await reopen(t, prefix, size, afterDueMs);
      for (const app of flowApps) {
        const executed: Record<string, string[]> = {};
        const work = (run: string, step: string): string => {
          (executed[run] ??= []).push(step);
          if (run === 'retrying in vain') throw new Error('the bank is still closed');
          return 'new';
        };
        await startWorker(app, flows(work));
        await runs.signal(await idOf(app, 'waiting'), 'vote', 'dan');
        await runs.cancel(await idOf(app, 'not yet cancelled'));
        for (const [run, expected] of Object.entries(ends))
          t.strictSame([await endOf(app, run), executed[run] ?? []], expected, `${app}: ${run}`);
        t.strictSame(executed['child'], ['last'], `${app}: the child`);
      }
    });

    await t.test(`changed code goes on with the flows of ${release}: ${name}`, async (t) => {
      const {
        client: { runs },
        idOf,
        endOf,
        startWorker,
      } = await reopen(t, prefix, size, afterDueMs);
      for (const app of flowApps) {
        await startWorker(app, changedFlows);
        await runs.signal(await idOf(app, 'waiting'), 'vote', 'dan');
        await runs.signal(await idOf(app, 'waiting'), 'vote', 'eve');
        await runs.submit(app, { processor: 'sleep', idempotencyKey: 'new' });
        const expect = async (run: string, end: unknown, what: string) =>
          t.strictSame(await endOf(app, run), end, `${app}: ${what}`);
        await expect('sleeping', [false, false, false, true], 'a patch applies only after the sleep');
        await expect('new', [true, true, true, true], 'all patches apply to a new run');
        await expect(
          'waiting',
          [false, 'dan', true, 'eve'],
          'an old wait takes the first signal, and a new one the next',
        );
        await expect('with an inbox', ['ann', 'bob', 'cy'], 'further waits take the signals of the old inbox');
      }
    });

    const signalsPrefix = join(releasesFolder, release, `signals-${name}`);
    // Releases before 0.4.0 have not written this set.
    if (!existsSync(`${signalsPrefix}-1.bin`)) continue;
    await t.test(`the races of signals of ${release} keep their winners: ${name}`, async (t) => {
      const {
        client: { runs },
        idOf,
        endOf,
        startWorker,
      } = await reopen(t, signalsPrefix, size, afterDueMs);
      for (const app of signalApps) {
        const open = await idOf(app, 'open, with an inbox');
        // The release has already got the first of these.
        for (const text of ['note 2', 'note 3']) await runs.signal(open, 'note', text, { idempotencyKey: text });
        await runs.signal(open, 'reject', null);
        await startWorker(app, signalFlows('new'));
        for (const [run, branch] of Object.entries(branches)) {
          t.strictSame(await endOf(app, run), branch, `${app}: ${run}`);
          t.equal((await runs.get(await idOf(app, run))).unreadSignals, 1, `${app}: ${run} counts its unread signal`);
        }
      }
    });
  }
}
