/** What others still need of a run that has expired: the way to its descendants, and the outcome behind its keys. */
import { ErrorCode } from '../../../src/base/errors.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const minuteMs = 60_000;
const notFound = { code: ErrorCode.NOT_FOUND };
/** With these options, the descendants are found in their shard, or only in the history. */
const servers = { shard: { writesHistory: false }, history: { endedRunsMax: 1 } };

interface Hop {
  readonly app: string;
  readonly parts?: number;
}

const processors = {
  /** Calls the next run of the path. No child has its caller's tenant. */
  async hop([next, ...rest]: Hop[], { call }: ProcessorContext) {
    if (next) await call('next', { ...next, processor: 'hop', arguments: rest, labels: { tenant: 'shared' } });
  },
  async ancestorborn(path: Hop[], context: ProcessorContext) {
    await processors.hop(path, context);
    throw new NonRetryable('no');
  },
};

/** Runs of `short` and `brief` expire. Those of `long` and `last` stay. */
async function begin({ client, worker }: Stage): Promise<void> {
  for (const app of ['long', 'short', 'brief', 'last']) await worker(processors, { app });
  for (const app of ['short', 'brief'])
    await client.apps.setRetention(app, { succeededMs: minuteMs, failedMs: minuteMs });
}

async function walk({ client }: Stage, app: string, path: Hop[], tenant = 'other'): Promise<string> {
  const { id } = await client.runs.submit(app, { processor: 'hop', arguments: path, labels: { tenant } });
  await client.runs.result(id);
  return id;
}

/** Also wipes, and restarts the server from its checkpoints. */
async function expire({ client, elapse, outage }: Stage): Promise<void> {
  await elapse(minuteMs + 1_000);
  await client.apps.wipe('short');
  await outage(100);
  await elapse(5_000);
}

async function keptIn({ client }: Stage, app: string): Promise<number> {
  return (await client.runs.searchPage({ app })).runs.filter((run) => !run.isErased).length;
}

for (const [where, options] of Object.entries(servers)) {
  t.test(`an erasure passes through expired children and parts to the runs in the ${where}`, (t) =>
    onStage(async (stage) => {
      const { runs, bulk, apps } = stage.client;
      await begin(stage);
      const path = [{ app: 'short' }, { app: 'short', parts: 2 }, { app: 'brief' }, { app: 'last' }];
      const root = await walk(stage, 'long', path);
      await walk(stage, 'long', path, 'acme');
      const expired = await walk(stage, 'short', path);
      const map = await runs.map('short', { processor: 'hop', items: [path.slice(2), path.slice(3)] });
      await walk(stage, 'long', path);
      await walk(stage, 'short', path);
      const childless = await walk(stage, 'short', []);
      await walk(stage, 'brief', [{ app: 'last' }]);
      await expire(stage);
      t.same([await keptIn(stage, 'short'), await keptIn(stage, 'last')], [0, 13]);
      t.same((await runs.searchPage({ parent: root })).runs, [], 'a search by parent finds only children');

      const erasures: Record<string, () => Promise<unknown>> = {
        'by id': () => runs.erase(root),
        'by label': async () => (await bulk.runs('long', 'erase', { labels: { tenant: 'acme' } })).apply(),
        'by an expired id, twice': () => runs.erase(expired).then(() => runs.erase(expired)),
        'by the id of an expired map': () => runs.erase(map.id),
        'by app': () => apps.remove('long', { erase: true }),
        'by an app whose runs have all expired': () => apps.remove('short', { erase: true }),
      };
      for (const [name, erase] of Object.entries(erasures)) {
        const before = await keptIn(stage, 'last');
        await t.resolves(erase(), name);
        t.equal(await keptIn(stage, 'last'), before - 2, name);
      }
      await t.rejects(runs.get(expired), notFound);
      await t.rejects(runs.erase(childless), notFound);
      const { entries } = await stage.client.audit.list({ app: 'short', run: expired });
      t.equal(entries[0]?.action, 'run.erase', 'an expired run is erased in its own app, which needs the right there');
    }, options),
  );
}

t.test('the erasure of a replay reaches the children of dead letters that have expired', (t) =>
  onStage(async (stage) => {
    const { runs, dead, apps } = stage.client;
    await begin(stage);
    let id: string = (await runs.submit('short', { processor: 'ancestorborn', arguments: [{ app: 'last' }] })).id;
    for (let i = 0; i < 3; i++) {
      await runs.result(id);
      if (i === 2) await apps.pause('short');
      ({ id } = await dead.replay(id));
    }
    await expire(stage);
    t.same([await keptIn(stage, 'short'), await keptIn(stage, 'last')], [1, 1]);
    await runs.erase(id, { force: true });
    t.equal(await keptIn(stage, 'last'), 0);
  }),
);

t.test('a duplicate tells how its expired run has ended', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    await begin(stage);
    const failing = { processor: 'ancestorborn', arguments: [], idempotencyKey: 'failing' };
    const plain = { processor: 'hop', arguments: [], idempotencyKey: 'plain' };
    const map = { processor: 'hop', items: [[]], idempotencyKey: 'map' };
    const submit = () =>
      Promise.all([runs.submit('short', failing), runs.submit('short', plain), runs.map('short', map)]);
    const duplicates = (await submit()).map(({ id }) => ({ id, isDuplicate: true }));
    await stage.elapse(1_000);
    t.strictSame(await submit(), duplicates, 'not while the run is kept');
    await expire(stage);
    const expected = duplicates.map((each, i) => ({ ...each, state: i === 0 ? 'DEAD' : 'SUCCEEDED' }));
    t.strictSame(await submit(), expected);
    t.match(await runs.submitMany('short', [failing, plain]), [{ value: expected[0] }, { value: expected[1] }]);
    await t.rejects(runs.get(duplicates[0]!.id), notFound);
    t.equal(await runs.withKey('short', 'failing'), undefined);
    const signal = (processor: string) =>
      runs.signal({ app: 'short', idempotencyKey: 'failing' }, 'go', 1, { submit: { processor } });
    await t.rejects(signal(failing.processor), { ...notFound, message: /has ended as DEAD/ });
    await t.rejects(signal('hop'), { code: ErrorCode.CONFLICT, message: /a run of "ancestorborn" has/ });
  }),
);
