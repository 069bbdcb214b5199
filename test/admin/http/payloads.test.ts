import { openHttpServer } from '../../support/http-server.js';
import t from '../../support/tap.js';

const exact = '{"b":1.0,"10":[1E3,-0,123456789012345678901234567890],"2":{"z":0,"1":"ä"},"__proto__":{"toJSON":1}}';
const large = `[${exact},"${'x'.repeat(2 ** 21)}"]`;

for (const json of [exact, large]) {
  t.test(`${json.length} characters pass unchanged as arguments, step, signal and result`, async (t) => {
    const { ask } = await openHttpServer(t);
    const post = (path: string, body: unknown) => ask('POST', path, { body });
    const has = ({ text }: { text: string }, field: string) =>
      t.ok(text.includes(`"${field}":${json}`), `${field} in ${text.slice(0, 200)}`);
    const { id } = (await post('/apps/shop/runs/many', `{"runs":[{"processor":"p","arguments":${json}}]}`)).body
      .outcomes[0];
    const worker = `/workers/${(await post('/apps/shop/workers', { processors: ['p'], steps: true })).body.id}`;
    const first = await post(`${worker}/take`, {});
    has(first, 'arguments');
    const { leaseToken } = first.body.runs[0];
    has(await post(`${worker}/steps`, `{"leaseToken":${leaseToken},"name":"s","result":${json}}`), 'value');
    t.match(await post(`${worker}/waits`, { leaseToken, name: 'go' }), { status: 200 });
    await post(`${worker}/suspensions`, { leaseToken });
    const signalled = await post(`/runs/${id}/signals`, `{"name":"go","value":${json}}`);
    t.ok(signalled.status < 300, signalled.text);
    const second = await post(`${worker}/take`, {});
    t.equal(second.text.split(`"value":${json}`).length - 1, 2, 'the stored step and the signal');
    await post(`${worker}/reports`, `{"leaseToken":${second.body.runs[0].leaseToken},"result":${json}}`);
    const run = await ask('GET', `/runs/${id}?waitMs=30000`);
    has(run, 'arguments');
    has(run, 'result');
    t.equal('resultBytes' in (await ask('GET', `/runs/${id}?truncate=true`)).body, json === large);
    const keyed = '/apps/shop/idempotency-keys/k';
    await post(`${keyed}/signals`, `{"name":"go","submit":{"processor":"p","arguments":${json}}}`);
    has(await ask('GET', keyed), 'arguments');
    await ask('PUT', '/apps/shop/jobs/j', { body: `{"processor":"p","arguments":${json}}` });
    if (json === exact) has(await ask('GET', '/apps/shop/jobs/j'), 'arguments');
  });
}
