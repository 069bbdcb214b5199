/** The rows of paging.long.test.ts for operations that change many items, chunk by chunk. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Selection } from '../../src/client/jobs/bulk.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import type { Run } from '../../src/model/run.js';
import { range } from '../roles/scheduler/policy-world.js';
import { follow, type Json } from '../support/paging-rig.js';
import { deadRecords, deadRuns, type Items, jobs, labels, pluck, type Scene, waitingRuns } from './paging-scene.js';

export interface Change {
  create(scene: Scene): Promise<Items>;
  /** Returns those of `all` that were changed. */
  changed(scene: Scene, all: readonly string[]): Promise<readonly string[]>;
  /** Each way gets its own items, changes the wanted ones, and returns the number that the operation reports. */
  readonly ways: Readonly<Record<string, (scene: Scene, items: Items) => Promise<number>>>;
}

async function apply({ t, count }: Scene, selecting: Promise<Selection>): Promise<number> {
  const reports: number[] = [];
  const { done } = await (await selecting).apply({ onProgress: ({ done }) => reports.push(done) });
  t.strictSame(reports, [...new Set([2, 4, 6, count])], 'the progress is summed');
  return done;
}

/** Counts first, then sends each `next` as it is. */
async function inSteps({ t, rig, app, count }: Scene, kind: 'jobs' | 'runs', body: object): Promise<number> {
  const steps = await follow((next = { ...body, dryRun: true }) => rig.http('POST', `/apps/${app}/bulk/${kind}`, next));
  const remaining = steps.map((_, i) => Math.max(0, count - 2 * i));
  t.strictSame(pluck(steps, 'remaining'), remaining, 'each step says what remains');
  t.strictSame(pluck(steps, 'matched'), [count, ...remaining.slice(0, -1)], 'and what it has found');
  return steps.reduce((sum, { done }) => sum + done, 0);
}

const runsThat =
  (isChanged: (run: Run) => unknown): Change['changed'] =>
  async ({ client }, all) =>
    pluck((await Promise.all(all.map((id) => client.runs.get(id)))).filter(isChanged), 'id');

const notIn = (all: readonly string[], left: readonly Json[]): string[] =>
  all.filter((id) => !pluck(left, 'id').includes(id));

const noLongerDead: Change['changed'] = async ({ client, app }, all) => notIn(all, await client.dead.list(app));

/** One run for each processor. A bad run lies in the second chunk. */
const submissions = ({ wanted }: Items): { processor: string }[] =>
  wanted.map((processor) => ({ processor })).toSpliced(3, 0, { processor: '' });

/** Checks that each outcome is at the place of its submission, and returns the number of runs. */
async function submitted({ t, client }: Scene, runs: readonly Json[], ids: readonly Json[]): Promise<number> {
  const processors = ids.map(async (id) => (id === undefined ? '' : (await client.runs.get(id)).processor));
  t.strictSame(await Promise.all(processors), pluck(runs, 'processor'), 'each run has its own outcome');
  return ids.filter(Boolean).length;
}

export const changes: Readonly<Record<string, Change>> = {
  'submit runs': {
    create: async ({ count }) => ({ wanted: range(count).map((i) => `p${i}`), others: [] }),
    changed: async ({ client, app }) => pluck(await client.runs.list(app), 'processor').reverse(),
    ways: {
      async 'runs.submitMany'(scene, items) {
        const runs = submissions(items);
        const ids = pluck(await outcomesOf(scene.client.runs.submitMany(scene.app, runs)), 'value').map(
          (value) => value?.id,
        );
        return submitted(scene, runs, ids);
      },
      async 'HTTP submitRuns'(scene, items) {
        const runs = submissions(items);
        const { outcomes } = await scene.rig.http('POST', `/apps/${scene.app}/runs/many`, { runs });
        return submitted(scene, runs, pluck(outcomes, 'id'));
      },
      async 'taskctl runs submit-many'(scene, { wanted }) {
        const runs = wanted.map((processor) => ({ processor }));
        const folder = mkdtempSync(join(tmpdir(), 'taskd-paging-'));
        scene.t.teardown(() => rmSync(folder, { recursive: true }));
        writeFileSync(join(folder, 'runs'), runs.map((run) => JSON.stringify(run)).join('\n'));
        const outcomes = await scene.rig.taskctl(`runs submit-many ${scene.app}`, join(folder, 'runs'));
        scene.t.strictSame(pluck(outcomes, 'line'), range(scene.count + 1).slice(1));
        return submitted(scene, runs, pluck(outcomes, 'id'));
      },
    },
  },

  'pause jobs': {
    create: jobs,
    changed: async ({ client, app }) => (await client.jobs.list(app)).flatMap((job) => (job.paused ? job.name : [])),
    ways: {
      'bulk.jobs': (scene) => apply(scene, scene.client.bulk.jobs(scene.app, 'pause', { processor: 'wanted' })),
      'HTTP changeJobs': (scene) => inSteps(scene, 'jobs', { action: 'pause', processor: 'wanted' }),
      'taskctl jobs pause': async ({ rig, app }) => (await rig.taskctl(`jobs pause ${app} --processor wanted`)).done,
    },
  },

  'cancel runs': {
    create: waitingRuns,
    changed: runsThat(({ state }) => state === 'CANCELLED'),
    ways: {
      'bulk.runs': (scene) => apply(scene, scene.client.bulk.runs(scene.app, 'cancel', { states: ['READY'] })),
      'HTTP changeRuns': (scene) => inSteps(scene, 'runs', { action: 'cancel', labels }),
      'taskctl runs cancel': async ({ rig, app }) =>
        (await rig.taskctl(`runs cancel --app ${app} --processor wanted --yes`)).done,
    },
  },

  'erase runs': {
    create: waitingRuns,
    changed: runsThat(({ isErased }) => isErased),
    ways: {
      'bulk.runs': (scene) => apply(scene, scene.client.bulk.runs(scene.app, 'erase', { labels })),
      'HTTP changeRuns': (scene) => inSteps(scene, 'runs', { action: 'erase', processor: 'wanted' }),
      'taskctl runs erase --app': async ({ rig, app }) =>
        (await rig.taskctl(`runs erase --app ${app} --label kind=wanted --yes`)).done,
      'taskctl runs erase': async ({ rig }, { wanted }) => (await rig.taskctl('runs erase --yes', ...wanted)).done,
    },
  },

  'replay or purge dead runs': {
    create: deadRuns,
    changed: noLongerDead,
    ways: {
      'bulk.runs': (scene) => apply(scene, scene.client.bulk.runs(scene.app, 'purge', { labels })),
      'HTTP changeRuns': (scene) => inSteps(scene, 'runs', { action: 'replay', processor: 'wanted' }),
      'taskctl dlq replay': async ({ rig, app }) =>
        (await rig.taskctl(`dlq replay --all ${app} --processor wanted`)).length,
    },
  },

  'replay all dead runs': {
    async create(scene) {
      const { wanted, others } = await deadRuns(scene);
      await Promise.all(others.map((id) => scene.client.dead.purge(id)));
      return { wanted, others: [] };
    },
    changed: noLongerDead,
    ways: {
      'HTTP replayRuns': async ({ rig, app }) => (await rig.http('POST', `/apps/${app}/dead/replay`)).replayed.length,
    },
  },

  'replay or purge dead records': {
    create: deadRecords,
    changed: async ({ client, app }, all) => notIn(all, await client.deadRecords.list(app)),
    ways: {
      'HTTP replayDeadRecords': async ({ rig, app }) =>
        (await rig.http('POST', `/groups/${app}/dead/replay`, { error: 'wanted', perSecond: 10_000 })).replayed.length,
      'HTTP purgeDeadRecords': async ({ rig, app }) =>
        (await rig.http('POST', `/groups/${app}/dead/purge`, { error: 'wanted' })).purged.length,
    },
  },
};
