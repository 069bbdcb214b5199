/** Common mistakes in calls of the client. Each is refused, and changes nothing. */
import t from 'tap';
import { onStage } from '../../scheduler/policy-world.js';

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
    const more = { delayMs: 1_000 } as never;
    const work = { processor: 'p' };
    const producer = client.producer();
    for (const call of [
      () => client.jobs.put('a', 'j', work, more),
      () => client.jobs.update('a', 'j', work, more),
      () => client.runs.submit('a', work, more),
      () => client.runs.map('a', { ...work, items: [1] }, more),
      () => producer.send('t', { value: 'v' }, more),
      () => producer.sendAll('t', [{ value: 'v' }], more),
    ]) {
      await t.rejects(call() as Promise<unknown>, { message: /takes (two|three) arguments: put / });
    }
  }),
);
