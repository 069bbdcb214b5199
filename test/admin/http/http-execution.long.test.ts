/** Pauses and cancels of an HTTP worker's runs, in simulated time. The tests call what the routes call. */
import { HttpWorker } from '../../../src/admin/http/http-worker.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { ClusterLink } from '../../../src/worker/cluster-link.js';
import { StandInDriver } from '../../../src/worker/stand-in-driver.js';
import { address, onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const { StepKind } = taskd;
const dismissal = { code: ErrorCode.NOT_FOUND, message: /its finished steps are stored/ };
const failure = { error: 'stopped', isFinal: true, retryAfterMs: undefined };

/** Submits a run with one attempt, and takes it. */
async function begin({ runtime, client }: Stage, announcesSteps: boolean, timeoutMs = 600_000) {
  const create = (proxy: HttpWorker) =>
    new StandInDriver(runtime, new ClusterLink(runtime, parseServers([address]), 'a', 'w'), {
      ...{ app: 'a', workerId: 'w', incarnation: 1, slots: 1, prefetch: 0, takesSteps: true },
      processors: new Map([['p', proxy.processorOf('p')]]),
      mayStart: proxy.mayStart,
      sessionEnded: proxy.sessionEnded,
    });
  const worker = new HttpWorker('w', create, { steps: true, announcesSteps });
  await worker.start();
  const { id } = await client.runs.submit('a', { processor: 'p', timeoutMs, retry: { attemptsMax: 1 } });
  const take = async () => {
    const {
      leaseToken: token,
      stored,
      context,
    } = (await worker.take(new Set(), 30_000, new AbortController().signal))[0]!;
    return {
      ...{ token, context, attempt: context.attempt, names: stored!.steps.map(({ step }) => step.name) },
      announce: (name: string) => worker.withSteps(token, async (execution) => execution.announce(name)),
      store: (name: string) =>
        worker.withSteps(token, (execution) => execution.add('step', { kind: StepKind.STEP_KIND_RESULT, name })),
    };
  };
  return { worker, id, take, run: await take(), state: async () => (await client.runs.get(id)).state };
}

for (const announces of [false, true]) {
  t.test(`compensation waits for a slow step that was ${announces ? '' : 'not '}announced`, (t) =>
    onStage(async (stage) => {
      const { worker, id, take, run } = await begin(stage, announces);
      if (announces) await run.announce('charge');
      await stage.client.runs.cancel(id);
      await stage.elapse(120_000);
      t.same(worker.stopped(), [run.token]);
      await run.store('charge');
      if (announces) t.equal(await run.announce('ship'), false);
      await (announces ? worker.suspend(run.token) : worker.failed(run.token, failure));
      t.same((await take()).names, ['charge', 'taskd.cancel']);
    }),
  );
}

t.test('a cancel does not wait for a worker that is in no step', (t) =>
  onStage(async (stage) => {
    const { id, state } = await begin(stage, true);
    await stage.client.runs.cancel(id);
    await stage.elapse(15_000);
    t.equal(await state(), 'CANCELLED');
  }),
);

t.test('a forced cancel ends the wait for a step', (t) =>
  onStage(async (stage) => {
    const { id, state } = await begin(stage, false);
    for (const expected of ['CANCELLING', 'CANCELLED']) {
      await stage.client.runs.cancel(id, { force: expected === 'CANCELLED' });
      await stage.elapse(15_000);
      t.equal(await state(), expected);
    }
  }),
);

t.test('a worker that overlooks a cancel is dismissed, and loses no step', (t) =>
  onStage(async (stage) => {
    const { id, take, run } = await begin(stage, false);
    await stage.client.runs.cancel(id);
    await stage.elapse(1_000);
    await run.store('a');
    await stage.elapse(20_000);
    await t.rejects(run.store('b'), dismissal);
    t.same((await take()).names, ['a', 'b', 'taskd.cancel']);
  }),
);

for (const begun of [[], ['a', 'b']]) {
  t.test(`after a pause, no announced step begins, and ${begun.length} executing ones are stored`, (t) =>
    onStage(async (stage) => {
      const { worker, take, run, state } = await begin(stage, true);
      for (const name of begun) t.equal(await run.announce(name), true);
      await stage.client.apps.pause('a');
      t.equal(await run.announce('c'), false);
      for (const name of begun) await run.store(name);
      await worker.suspend(run.token);
      t.equal(await state(), 'READY');
      await stage.client.apps.resume('a');
      const next = await take();
      t.same([next.attempt, next.names, await next.announce('c')], [1, begun, true]);
    }),
  );
}

for (const reaction of ['polls', 'reports an error', 'is silent past the timeout']) {
  t.test(`a pause costs no step and no attempt, if a worker without announcements ${reaction}`, (t) =>
    onStage(async (stage) => {
      const { worker, take, run } = await begin(stage, false, 20_000);
      await stage.client.apps.pause('a');
      await t.rejects(run.store('a'), dismissal);
      await t.rejects(run.store('beside a'), dismissal);
      if (reaction === 'reports an error') await worker.failed(run.token, failure);
      else if (reaction !== 'polls') await stage.elapse(60_000);
      await stage.client.apps.resume('a');
      const next = await take();
      t.same([next.attempt, next.names], [1, ['a', 'beside a']]);
      await next.store('b');
    }),
  );
}

t.test('a draining worker goes on with its steps', (t) =>
  onStage(async (stage) => {
    const { worker, run, state } = await begin(stage, false);
    worker.drain();
    for (const name of ['a', 'b']) await run.store(name);
    await worker.succeeded(run.token, new Uint8Array(0));
    t.equal(await state(), 'SUCCEEDED');
  }),
);
