/** Common mistakes in calls of the client. Each is refused, and changes nothing. */

import { json } from '../../../src/client/topics/outgoing-record.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

t.test('the bytes of arguments are decoded by client.decode, and refused if they were spread', (t) =>
  onStage(async ({ client }) => {
    const job = await client.jobs.put('a', 'j', { processor: 'p', arguments: { to: 'a' } });
    const spread = { ...job.arguments, cc: 'b' };
    await t.rejects(client.jobs.update('a', 'j', { arguments: spread }), { message: /client\.decode/ });
    await t.rejects(client.runs.submit('a', { processor: 'p', arguments: spread }), { message: /client\.decode/ });
    t.same(client.decode((await client.jobs.get('a', 'j')).arguments), { to: 'a' });
    t.equal(client.decode(new Uint8Array()), undefined);
    t.throws(() => client.decode(job as never), { message: /give bytes/ });
  }),
);

t.test('options in an argument that the call does not have are refused', (t) =>
  onStage(async ({ client }) => {
    await t.rejects(client.runs.submit('a', { processor: 'p', runAtMs: 3_600_000 }), { message: /use delayMs/ });
    const more = { delayMs: 1_000 } as never;
    const work = { processor: 'p' };
    const producer = client.producer();
    for (const call of [
      () => client.jobs.put('a', 'j', work, more),
      () => client.jobs.update('a', 'j', work, more),
      () => client.runs.submit('a', work, more),
      () => client.runs.map('a', { ...work, items: [1] }, more),
      () => client.groups.reset('g', { topic: 't', to: 'earliest' }, more),
      () => producer.send('t', { value: 'v' }, more),
      () => producer.sendAll('t', [{ value: 'v' }], more),
    ]) {
      await t.rejects(call() as Promise<unknown>, { message: /takes (two|three) arguments: put / });
    }
  }),
);

t.test('a forgotten await is refused, instead of being stored as {}', (t) =>
  onStage(async ({ client, worker }) => {
    const load = async () => 1;
    const submit = (given: unknown) => client.runs.submit('a', { processor: 'p', arguments: given });
    await t.rejects(submit(load()), { message: /the arguments can't have a Promise: await it/ });
    await t.rejects(submit({ order: { user: load() } }), { message: /a Promise at order\.user: await it/ });
    await t.rejects(client.runs.map('a', { processor: 'p', items: [load()] }), {
      message: /item 0 can't have a Promise/,
    });
    t.throws(() => json({ user: load() }), { message: /a Promise at user/ });
    await worker({ p: (args) => ((args as { isList?: true }).isList ? [load()] : { done: {}, later: load() }) });
    t.match(await client.runs.result((await submit({ isList: true })).id), { state: 'DEAD', error: /Promise\.all/ });
    t.match(
      await client.runs.result((await submit({ empty: {} })).id),
      { state: 'SUCCEEDED' },
      'as in the first release',
    );
  }),
);
