import type { ControlClient } from '../../../../src/admin/operations/control-client.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { control } from '../../../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { NonRetryable, task } from '../../../../src/worker/worker.js';
import { onStage, type Stage } from '../../../roles/scheduler/policy-world.js';
import { lines } from '../../../support/fake-control-client.js';
import { noNameServers } from '../../../support/fake-name-servers.js';
import t from '../../../support/tap.js';

const { files } = nodeRuntime(silentLogger);

/** Runs a command line, split at spaces. */
async function taskctl({ client, now }: Stage, line: string): Promise<{ code: number; out: string; err: string }> {
  const printed = { out: '', err: '' };
  const { runs, dead, bulk, apps } = client;
  const code = await control(line.split(' '), {
    ...{ files, lines, nowMs: now(), environment: {}, nameServers: noNameServers, onStop: () => {} },
    sink: { out: (text) => void (printed.out += text), err: (text) => void (printed.err += text) },
    connect: async () => ({ runs, dead, bulk, apps, close: async () => {} }) as unknown as ControlClient,
  });
  return { code, ...printed };
}

t.test('signals are sent by id and by key, and the steps are listed', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await stage.worker({
      vote: async (_, { step, waitFor }) => {
        await step('open \u001b]0;x', () => 'x'.repeat(100_000));
        await waitFor('vote');
        await waitFor('second', { timeoutMs: 3_600_000 });
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'vote', idempotencyKey: 'k' });
    const vote = `runs signal ${id} vote 12345678901234567890 --signal-key once`;
    t.match(await taskctl(stage, vote), { code: 0, out: `the signal "vote" is stored for run ${id}\n` });
    t.match(await taskctl(stage, vote), { code: 0 });
    t.match(await taskctl(stage, 'runs signal --app a --idempotency-key k voet'), { code: 0 });
    await stage.elapse(5_000);

    const { out, err } = await taskctl(stage, `runs steps ${id}`);
    t.match(out, /^open �\]0;x +step +succeeded .* in the artifact /m);
    t.match(out, /^vote +waitFor +succeeded .* 12345678901234567890$/m);
    t.match(out, /^second +waitFor +waiting .* due in /m);
    t.match(err, 'the inbox has 1 signal that no wait has taken: voet');
    const json = (await taskctl(stage, `runs steps ${id} --json`)).out;
    t.match(json, '"value": 12345678901234567890');
    t.match(JSON.parse(json), [
      { value: /^x{100000}$/, tries: 1 },
      { name: 'vote' },
      { state: 'waiting', ended: null, due: /Z$/ },
    ]);

    for (const [line, err] of [
      [id, /give either ID NAME/],
      ['--app a vote', /give either ID NAME/],
      [`--app a --idempotency-key k ${id} vote`, /give either the id/],
      ['vote 1', /the id is invalid/],
      [`${id} vote {box:7}`, /the value is invalid: it is not JSON/],
    ] as const) {
      t.match(await taskctl(stage, `runs signal ${line}`), { code: 2, err }, line);
    }
    t.match(await taskctl(stage, 'runs signal --app a --idempotency-key other vote'), { code: 3 });
    await taskctl(stage, 'runs signal --app a --idempotency-key k second null');
    t.equal((await client.runs.result(id)).state, 'SUCCEEDED');
    t.match(await taskctl(stage, `runs signal ${id} vote`), { code: 5, err: /SUCCEEDED/ });
  }),
);

t.test('a dead letter is replayed from a step', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const done: string[] = [];
    await stage.worker({
      flow: async (_, { step }) => {
        for (const name of ['one', 'two']) await step(name, () => done.push(name));
        throw new NonRetryable('no');
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'flow' });
    await client.runs.result(id);
    for (const flag of ['', ' --dry-run']) {
      t.match(await taskctl(stage, `dlq replay ${id} --from-step tow${flag}`), { code: 3, err: /has no step "tow"/ });
    }
    t.match(await taskctl(stage, 'dlq replay --group g --from-step two'), { code: 2, err: /have no steps/ });
    const [{ run }] = JSON.parse((await taskctl(stage, `dlq replay ${id} --from-step two --json`)).out);
    await client.runs.result(run);
    t.strictSame(done, ['one', 'two', 'two']);
  }),
);

t.test('a signal can submit its run, and an odd name is sent with a warning', (t) =>
  onStage(async (stage) => {
    const signal = (rest: string) => taskctl(stage, `runs signal --app a --idempotency-key k ${rest}`);
    t.match(await signal('paid --submit order --args 7'), { code: 0, err: /^$/ });
    t.match(await stage.client.runs.withKey('a', 'k'), { processor: 'order' });
    t.match(await signal('paid --args 7'), { code: 2, err: /--args needs --submit/ });
    t.match(await taskctl(stage, 'runs signal 1:2 paid --submit order'), { code: 2, err: /--submit needs --app/ });
    for (const name of ['{"box":7}', '{box:7}', '[1]', '"yes"', 'true', '4.5', '@box.json', '-']) {
      t.match(await signal(name), { code: 0, err: /looks like a value/ }, name);
    }
    t.match(await signal('paid\r 1'), { code: 0, err: /spaces around it/ });
    for (const rest of ['2fa', 'nullify', '17 true']) t.match(await signal(rest), { code: 0, err: /^$/ }, rest);
  }),
);

t.test('a flow shows its status, restarts and unread signals, and what its waits take', (t) =>
  onStage(async (stage) => {
    const flow = task({
      app: 'a',
      name: 'flow',
      async run(isRestarted: boolean, { waitFor, setStatus, restart }) {
        if (!isRestarted) return restart(true);
        const message = await waitFor(['yes', 'no']);
        await setStatus(`got ${message.value} \u001b]0;x`);
        await message.reply(1);
        return waitFor(['up', 'down']);
      },
    });
    await stage.worker({}, { tasks: [flow] } as object);
    const { id } = await stage.client.submit(flow, false);
    for (const signal of ['no 7', 'spare']) await taskctl(stage, `runs signal ${id} ${signal}`);
    await stage.elapse(5_000);
    const steps = (await taskctl(stage, `runs steps ${id}`)).out;
    for (const line of [/ waitFor .* got no /, / status +succeeded/, / reply +succeeded/, /takes up or down/])
      t.match(steps, line);
    await stage.client.runs.signal(id, 'up');
    await stage.client.runs.result(id);
    const { out } = await taskctl(stage, `runs get ${id}`);
    for (const line of [/^status:? +got 7 �\]0;x$/m, /^restarts:? +1$/m, /^unread ?signals:? +1$/im])
      t.match(out, line);
  }),
);
