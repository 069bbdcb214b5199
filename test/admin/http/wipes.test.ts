import { awaitWipe, wipesMax } from '../../../src/admin/http/wipes.js';
import type { Apps, Wiped } from '../../../src/client/jobs/apps.js';
import t from '../../support/tap.js';

interface Begun {
  resolve(wiped: Wiped): void;
  reject(error: unknown): void;
}

function fakeClient(): Parameters<typeof awaitWipe>[0] & { readonly begun: Begun[] } {
  const begun: Begun[] = [];
  const wipe: Apps['wipe'] = (_app, options) =>
    new Promise((resolve, reject) => {
      (options!.signal as AbortSignal).addEventListener('abort', reject);
      begun.push({ resolve, reject });
    });
  return { begun, apps: { wipe } };
}

t.test('a wipe goes on between requests, and only its own id joins it', async (t) => {
  const [client, otherToken] = [fakeClient(), fakeClient()];
  const { id, left } = await awaitWipe(client, 'shop', undefined, 0);
  t.equal(left, undefined);
  t.strictSame(await awaitWipe(client, 'shop', id, 0), { id, left: undefined });
  t.equal(client.begun.length, 1);
  client.begun[0]!.resolve({ left: ['backups'] });

  t.equal((await awaitWipe(client, 'shop', undefined, 0)).left, undefined, 'runs may have been erased since');
  t.equal((await awaitWipe(client, 'mail', id, 0)).left, undefined);
  t.equal((await awaitWipe(otherToken, 'shop', id, 0)).left, undefined, 'as at another server');
  t.strictSame(await awaitWipe(client, 'shop', id, 0), { id, left: ['backups'] });
  t.equal((await awaitWipe(client, 'shop', id, 0)).left, undefined, 'an id that is used again begins a new wipe');
});

t.test('a failure between requests is reported once, and a repetition tries again', async (t) => {
  const client = fakeClient();
  const { id } = await awaitWipe(client, 'shop', undefined, 0);
  client.begun[0]!.reject(new Error('broker b is down'));
  await t.rejects(awaitWipe(client, 'shop', id, 0), /broker b/);
  const again = awaitWipe(client, 'shop', id, 30_000);
  client.begun[1]!.resolve({ left: [] });
  t.strictSame((await again).left, []);
});

t.test('the oldest wipe makes room, and its caller is told to ask again', async (t) => {
  const client = fakeClient();
  const oldest = awaitWipe(client, 'shop', undefined, 30_000);
  await Promise.all(Array.from({ length: wipesMax }, () => awaitWipe(client, 'shop', undefined, 0)));
  t.equal((await oldest).left, undefined);
});
