import { NonRetryable, type TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, type Stage } from './policy-world.js';

/** The root counts its rounds, each step passes the number on after `ms`, and `join` collects what it gets. */
async function roundsGraph({ client, worker, elapse }: Stage, steps: Record<string, [after: string, ms: number]>) {
  const graph = { joins: [] as unknown[][], failing: '' };
  let round = 0;
  const valuesOf = ({ after }: TaskContext) => Object.values(after!).map(({ value }) => value);
  await worker({
    root: () => ++round,
    step: async (ms: number, context) => {
      await elapse(ms);
      context.signal.throwIfAborted();
      if (context.job === graph.failing) throw new NonRetryable('once');
      return valuesOf(context)[0];
    },
    join: (_, context) => void graph.joins.push(valuesOf(context)),
  });
  await client.jobs.put('a', 'root', { processor: 'root' });
  for (const [name, [after, ms]] of Object.entries(steps)) {
    await client.jobs.put('a', name, { processor: 'step', arguments: ms, after: [after] });
  }
  return graph;
}

t.test('a run by hand in one branch does not leave a join one round behind', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const { joins } = await roundsGraph(stage, { clean: ['root', 500] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['root', 'clean'] });
    for (const job of ['root', 'clean', 'root', 'root']) await client.jobs.run('a', job).then(() => elapse(2_000));
    t.same(joins, [
      [1, 1],
      [2, 2],
      [3, 3],
    ]);
  }),
);

t.test('a failure in the short branch does not leave a join one round behind', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const graph = await roundsGraph(stage, { fast: ['root', 0], first: ['root', 600], second: ['first', 300] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['fast', 'second'] });
    for (const failing of ['fast', '', 'first', '']) {
      graph.failing = failing;
      await client.jobs.run('a', 'root').then(() => elapse(2_000));
    }
    t.same(graph.joins, [
      [2, 2],
      [4, 4],
    ]);
  }),
);

t.test('a join waits for the slow branch of the latest round if rounds overlap', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const { joins } = await roundsGraph(stage, { fast: ['root', 0], slow: ['root', 1_500] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['fast', 'slow'] });
    for (const ms of [400, 1_800]) await client.jobs.run('a', 'root').then(() => elapse(ms));
    t.match((await client.jobs.get('a', 'join')).waitReason, { waits: [{ code: 'upstreamRound', job: 'slow' }] });
    await elapse(2_000);
    t.same(joins, [[2, 2]]);
  }),
);

t.test('a join does not wait for a branch that waits for a job with another schedule', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const { joins } = await roundsGraph(stage, {});
    await client.jobs.put('a', 'daily', { processor: 'root' });
    await client.jobs.put('a', 'both', { processor: 'step', arguments: 1_000, after: ['root', 'daily'] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['root', 'both'] });
    for (const job of ['root', 'daily', 'root']) await client.jobs.run('a', job).then(() => elapse(300));
    await elapse(2_000);
    t.same(joins, [[3, 1]]);
  }),
);

t.test('a join of a whole chain does not stay one round behind', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const { joins } = await roundsGraph(stage, { clean: ['root', 500], report: ['clean', 500] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['root', 'clean', 'report'] });
    for (const job of ['root', 'clean', 'root']) await client.jobs.run('a', job).then(() => elapse(2_000));
    t.same(joins, [
      [1, 1, 1],
      [2, 2, 2],
    ]);
  }),
);

t.test('a join does not wait for a round that has not reached the job at which its branches part', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const { joins } = await roundsGraph(stage, { fork: ['root', 1_000], left: ['fork', 0], right: ['fork', 300] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['left', 'right'] });
    for (const ms of [900, 3_000]) await client.jobs.run('a', 'root').then(() => elapse(ms));
    t.same(joins, [
      [1, 1],
      [2, 2],
    ]);
  }),
);

t.test('a join does not take the replay of an earlier round', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const graph = await roundsGraph(stage, { left: ['root', 100], right: ['root', 100] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['left', 'right'] });
    graph.failing = 'left';
    for (let round = 0; round < 2; round++) await client.jobs.run('a', 'root').then(() => elapse(2_000));
    graph.failing = '';
    const dead = await client.runs.list('a', { states: ['DEAD'] });
    const [earlier, later] = dead.toSorted((a, b) => a.createdMs - b.createdMs);
    await client.dead.replay(earlier!.id).then(() => elapse(2_000));
    t.same(graph.joins, []);
    t.match((await client.jobs.get('a', 'join')).waitReason, { waits: [{ code: 'upstreamRound', job: 'left' }] });
    await client.dead.replay(later!.id).then(() => elapse(2_000));
    t.same(graph.joins, [[2, 2]]);
  }),
);

t.test('the replay of an earlier round does not undo the replay of the latest one', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const graph = await roundsGraph(stage, { left: ['root', 100], right: ['root', 100] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['left', 'right'] });
    graph.failing = 'left';
    for (let round = 0; round < 2; round++) await client.jobs.run('a', 'root').then(() => elapse(2_000));
    graph.failing = '';
    const dead = await client.runs.list('a', { states: ['DEAD'] });
    for (const { id } of dead.toSorted((a, b) => b.createdMs - a.createdMs)) await client.dead.replay(id);
    await elapse(2_000);
    t.same(graph.joins, [[2, 2]]);
  }),
);

t.test('a join whose rounds always overlap has a problem until it fires', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const { joins } = await roundsGraph(stage, { fast: ['root', 0], slow: ['root', 2_500] });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['fast', 'slow'] });
    await client.jobs.update('a', 'root', { everyMs: 1_000 });
    await elapse(5_000);
    t.equal((await client.jobs.get('a', 'join')).problem, '', 'one lost round is no problem');
    await elapse(10_000);
    await stage.outage(100);
    t.match((await client.jobs.get('a', 'join')).problemReason, { code: 'roundsOverlap' });
    t.same(joins, []);
    await client.jobs.pause('a', 'root').then(() => elapse(60_000));
    t.match(await client.jobs.get('a', 'join'), { fires: 1, problem: /^$/ });
  }),
);

t.test('a job has a problem while each round cancels the run that it waits for', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    await roundsGraph(stage, { slow: ['root', 2_500] });
    await client.jobs.update('a', 'slow', { overlap: 'cancel-previous' });
    await client.jobs.put('a', 'join', { processor: 'join', after: ['slow'] });
    await client.jobs.update('a', 'root', { everyMs: 1_000 }).then(() => elapse(10_000));
    t.match((await client.jobs.get('a', 'join')).problemReason, { code: 'roundsCancelled', job: 'slow' });
    await client.jobs.update('a', 'root', { everyMs: 5_000 }).then(() => elapse(20_000));
    t.equal((await client.jobs.get('a', 'join')).problem, '');
  }),
);
