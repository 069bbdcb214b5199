/** Wipes in whole clusters. They throw instead of using tap, so that the mutants can run them too. */
import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { ErrorCode } from '../../../../src/client/client.js';
import { HistoryService } from '../../../../src/roles/broker/history/history-service.js';
import { app, WipeCluster } from './wipe-cluster.js';

export const wipeStories: readonly (readonly [title: string, run: () => Promise<void>])[] = [
  [
    'after a wipe, no file of a broker has an erased run, and other runs are whole',
    async () => {
      const cluster = new WipeCluster(1);
      const [alice, bob] = [await cluster.serve('alice'), await cluster.serve('bob')];
      deepEqual(cluster.lacking('alice', cluster.traces('alice').join()), []);
      ok(cluster.traces('alice').filter((each) => each.startsWith('alice-error')).length >= 3, 'also in the alarms');
      await cluster.read(alice);
      await cluster.erase(alice);
      deepEqual(await cluster.finish(Promise.all([1, 2].map(() => cluster.client.apps.wipe(app)))), [
        { left: [] },
        { left: [] },
      ]);
      deepEqual(cluster.traces('alice'), []);
      cluster.world.process('server-1').restart();
      deepEqual(cluster.lacking('bob', await cluster.read(bob)), []);
      await cluster.elapse(2_000);
      deepEqual(cluster.traces('alice'), []);
      match(JSON.stringify(await cluster.finish(cluster.client.alarms.list())), /bob-error/);
    },
  ],

  [
    'a broker that is down is named, and is wiped when it is back',
    async () => {
      const cluster = new WipeCluster(3);
      const [alice, bob] = [await cluster.serve('alice'), await cluster.serve('bob')];
      deepEqual(cluster.lacking('alice', cluster.traces('alice', ['server-3']).join()), []);
      cluster.world.process('server-3').kill();
      await cluster.erase(alice);
      await rejects(cluster.wipe(), { code: ErrorCode.NOT_READY, message: /broker 3/ });
      deepEqual(cluster.traces('alice', ['server-1', 'server-2']), []);
      cluster.world.process('server-3').restart();
      await cluster.elapse(12_000);
      deepEqual(cluster.traces('alice'), []);
      deepEqual(await cluster.wipe(), { left: [] });
      cluster.world.process('server-1').kill();
      deepEqual(cluster.lacking('bob', await cluster.read(bob)), []);
    },
  ],

  [
    'runs that only the history has keep their lines, also while it cannot answer',
    async () => {
      const cluster = new WipeCluster(1, { endedRunsMax: 1 });
      const [alice, bob] = [await cluster.serve('alice'), await cluster.serve('bob')];
      await cluster.serve('carol');
      await cluster.erase(alice);
      const { keptRuns } = HistoryService.prototype;
      HistoryService.prototype.keptRuns = () => Promise.reject(new Error('it has gaps'));
      await rejects(cluster.wipe(), /the history: it has gaps/).finally(() => {
        HistoryService.prototype.keptRuns = keptRuns;
      });
      await cluster.wipe();
      deepEqual(cluster.traces('alice'), []);
      deepEqual(cluster.lacking('bob', await cluster.read(bob)), []);
    },
  ],
  [
    'expired runs leave the disk without a call, soon after a start',
    async () => {
      const cluster = new WipeCluster(1);
      await cluster.serve('bob');
      await cluster.finish(cluster.client.apps.setRetention(app, { succeededMs: 60_000, failedMs: 60_000 }));
      cluster.world.process('server-1').restart();
      await cluster.elapse(6 * 60_000);
      deepEqual(cluster.traces('bob'), []);
    },
  ],

  [
    'an artifact stays if no erased run named it, or if it is named, uploaded again or kept for long',
    async () => {
      const cluster = new WipeCluster(1);
      const { runs, artifacts } = cluster.client;
      const put = async (text: string, options = {}): Promise<string> =>
        (await cluster.finish(artifacts.putBytes(app, Buffer.from(text), options))).digest;
      const submit = async (digests: string[]): Promise<string> =>
        (await cluster.finish(runs.submit(app, { processor: 'none', arguments: digests, delayMs: 3_600_000 }))).id;
      const missing = (digests: string[]) => cluster.finish(artifacts.findMissing(app, digests));
      const [own, shared, again, unnamed] = [
        await put('own'),
        await put('shared'),
        await put('again'),
        await put('no'),
      ];
      const long = await put('long', { keepMs: 30 * 86_400_000 });
      const [erased, other] = [await submit([own, shared, again, long]), await submit([shared])];
      await cluster.erase([erased]);
      await cluster.elapse(1_000);
      await put('again');
      cluster.world.process('server-1').restart();
      match((await cluster.wipe()).left.join(), /keepMs/);
      equal((await cluster.finish(artifacts.stat(app, shared))).digest, shared);
      await cluster.erase([other]);
      await cluster.wipe();
      deepEqual(await missing([own, shared, again, unnamed, long]), [own, shared]);
    },
  ],

  [
    'before the wipe, the list leaves out the artifacts that only erased runs name',
    async () => {
      const cluster = new WipeCluster(1, { endedRunsMax: 1 });
      const { runs, artifacts } = cluster.client;
      const listed = async (): Promise<string[]> => {
        const list = await cluster.finish(artifacts.list(app));
        equal(list.count, list.artifacts.length);
        return list.artifacts.map(({ digest }) => digest);
      };
      const alice = await cluster.serve('alice');
      const ofAlice = await listed();
      const bob = await cluster.serve('bob');
      const ofBob = (await listed()).filter((digest) => !ofAlice.includes(digest));
      equal(ofBob.length, 4, 'the arguments, a file that they name, a step and the result');
      // Only the history has Alice's runs by now.
      await cluster.erase(alice);
      deepEqual(await listed(), ofBob);

      const { digest } = await cluster.finish(artifacts.putBytes(app, Buffer.from('shared')));
      const waiting = { processor: 'none', arguments: digest, delayMs: 3_600_000 };
      const [one, other] = await cluster.finish(Promise.all([runs.submit(app, waiting), runs.submit(app, waiting)]));
      await cluster.erase([...bob, one.id]);
      cluster.world.process('server-1').restart();
      deepEqual(await listed(), [digest]);
      await cluster.erase([other.id]);
      deepEqual(await listed(), []);
      await cluster.elapse(1_000);
      await cluster.finish(artifacts.putBytes(app, Buffer.from('shared')));
      deepEqual(await listed(), [digest], 'uploaded again');
    },
  ],

  [
    'a wipe removes the large arguments of replaced submissions, of duplicates and of removed jobs',
    async () => {
      const cluster = new WipeCluster(1);
      const { runs, jobs, artifacts, bulk, apps } = cluster.client;
      const work = (name: string, place: string) => ({
        processor: 'none',
        arguments: `${name}-${place}`.padEnd(70_000, '.'),
        labels: { customer: name },
      });
      const submit = async (name: string): Promise<void> => {
        const debounce = { key: name, delayMs: 3_600_000 };
        for (const place of ['first', 'second', 'last']) await runs.submit(app, { ...work(name, place), debounce });
        for (const place of ['once', 'again']) await runs.submit(app, { ...work(name, place), idempotencyKey: name });
        for (const place of ['old', 'new']) await jobs.put(app, `job-${name.length}`, work(name, place));
        await jobs.remove(app, `job-${name.length}`);
      };
      const erase = async (customer: string): Promise<void> => {
        await cluster.finish(bulk.runs(app, 'erase', { labels: { customer } }).then((each) => each.apply()));
        await cluster.wipe();
      };
      const upload = () => cluster.finish(artifacts.putBytes(app, Buffer.from('a price list')));
      await cluster.finish(Promise.all(['alice', 'bob', 'carola'].map(submit)));
      const { digest } = await upload();
      await cluster.finish(runs.submit(app, { processor: 'none', arguments: digest, idempotencyKey: 'alice' }));
      await cluster.elapse(1_000);
      await upload();
      await erase('alice');
      deepEqual(cluster.traces('alice'), []);
      equal(cluster.traces('bob-').filter((each) => each.includes('/artifacts/')).length, 7);
      await cluster.finish(artifacts.stat(app, digest));

      // The wipe has trimmed the log, so only a checkpoint knows the other digests.
      cluster.world.process('server-1').restart();
      await erase('bob');
      deepEqual(cluster.traces('bob'), []);
      await cluster.finish(apps.remove(app, { erase: true }));
      await cluster.wipe();
      deepEqual(cluster.traces('carola'), []);
    },
  ],

  [
    'a wipe removes a duplicate that comes after its run was erased and wiped',
    async () => {
      const cluster = new WipeCluster(1);
      const submit = (given: string) =>
        cluster.finish(
          cluster.client.runs.submit(app, { processor: 'none', arguments: given, idempotencyKey: 'alice' }),
        );
      await cluster.erase([(await submit('alice-first')).id]);
      await cluster.wipe();
      for (const given of ['alice-small', 'alice-large'.padEnd(70_000, '.')]) {
        await rejects(submit(given), { code: ErrorCode.CONFLICT });
        await cluster.wipe();
        deepEqual(cluster.traces('alice'), []);
      }
    },
  ],
];
