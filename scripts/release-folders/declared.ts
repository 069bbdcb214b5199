/** The set `declared-*` has mailboxes, undos, declared tasks and job sets, a paused worker and working days. */
import assert from 'node:assert/strict';
import type { Submission, TaskdClient } from '../../src/client/client.js';
import {
  declaredApps,
  declaredDueMs,
  type Effect,
  mailboxFlows,
  officeTasks,
  type Program,
  shopTasks,
  undoFlows,
} from '../../test/support/released-declared.js';
import { until } from '../support/until.js';
import { type Recording, recordTwice } from './recording.js';
import { type Life, workerModule } from './release.js';
import { fail, reaches, submitAs, WEEK_MS, waitsFor, waitsIn } from './runs.js';

const oldEffect: Effect = (run, effect) => {
  if (effect === 'confirm') fail('no seat is left');
  if (effect === 'undo old seat' && ['failed undo', 'failing'].includes(run)) fail('the airline is closed');
};

const programOf = (app: string): Program => ({ task: workerModule.task, app, author: 'old', effect: oldEffect });

/** The first signal starts the cart. */
function sendToCart({ runs }: TaskdClient, app: string, cart: string, name: string, value?: string): Promise<void> {
  const submit = { processor: 'cart', arguments: { name: cart }, idempotencyMs: WEEK_MS };
  return runs.signal({ app, idempotencyKey: cart }, name, value, { submit });
}

async function writeMailboxes({ client, startWorker }: Life, app: string): Promise<void> {
  const { runs } = client;
  for (const name of ['add', 'unknown', 'checkout']) await sendToCart(client, app, 'ended', name, 'tea');
  for (const name of ['add', 'restart']) await sendToCart(client, app, 'restarted', name, 'tea');
  const auction = await submitAs(client, app, 'auction', { processor: 'auction' });
  const worker = await startWorker(app, mailboxFlows('old', oldEffect));
  await runs.ask({ app, idempotencyKey: 'restarted' }, 'add', 'milk');
  await reaches(client, (await runs.withKey(app, 'ended'))!.id, 'SUCCEEDED');
  await waitsIn(client, auction, 'bid');
  await worker.drain();
  for (const bid of [10, 20]) await runs.signal(auction, 'bid', bid);

  // The first run will read only two of these signals. Its key is free at its end, so a next run gets the others.
  const submit = { processor: 'basket', arguments: { name: 'basket' }, idempotencyMs: 0 };
  for (const item of ['tea', 'milk']) {
    for (const name of ['add', 'checkout'])
      await runs.signal({ app, idempotencyKey: 'basket' }, name, item, { submit });
  }
}

/** Leaves one ask with its reply, and one without. */
async function writeAsks({ client, startWorker }: Life, app: string): Promise<void> {
  const { runs } = client;
  const cart = (await runs.withKey(app, 'restarted'))!.id;
  const worker = await startWorker(app, { cart: mailboxFlows('old', oldEffect)['cart']! });
  await runs.ask(cart, 'add', 'jam', { idempotencyKey: 'answered' });
  await waitsFor(client, cart, 'steps');
  await worker.drain();
  const asking = new AbortController();
  const open = runs.ask(cart, 'add', 'bread', { idempotencyKey: 'open', signal: asking.signal });
  await reaches(client, cart, 'READY');
  asking.abort();
  await assert.rejects(open);
}

/** Submits a trip, and waits until it has booked everything. */
async function book(client: TaskdClient, app: string, name: string, more: Partial<Submission> = {}): Promise<string> {
  const id = await submitAs(client, app, name, { processor: 'trip', arguments: { name }, ...more });
  await waitsIn(client, id, 'paid');
  return id;
}

async function writeUndos({ client, startWorker }: Life, app: string): Promise<void> {
  const { dead, runs } = client;
  const worker = await startWorker(app, undoFlows('old', oldEffect));
  const retry = { attemptsMax: 1 };
  const [failedUndo, failing, mail] = await Promise.all([
    book(client, app, 'failed undo', { arguments: { name: 'failed undo', undoTries: 1 } }),
    book(client, app, 'failing', { retry }),
    submitAs(client, app, 'replayed', { processor: 'mail', arguments: { name: 'replayed' }, retry }),
    book(client, app, 'not yet cancelled'),
    book(client, app, 'overdue', { finishWithinMs: declaredDueMs - Date.now() }),
    book(client, app, 'in time', { finishWithinMs: WEEK_MS }),
  ]);
  await runs.cancel(failedUndo);
  await runs.signal(failing, 'paid');
  for (const id of [failedUndo, mail]) await reaches(client, id, 'DEAD');
  await until('an undo waits for its retry', async () => (await runs.get(failing)).waitsFor.includes('next try'));
  await worker.drain();
  await dead.replay(mail, { fromStep: 'render' });
}

/** Two versions of a program are deployed, one after the other. */
async function writeDeploys({ client, startWorker }: Life, app: string): Promise<void> {
  const { apps, jobs } = client;
  const deploy = (version: 1 | 2) =>
    startWorker(app, {}, { tasks: shopTasks(programOf(app), version), jobSet: 'shop' });
  const ship = (name: string) => submitAs(client, app, name, { processor: 'ship', arguments: name });
  const older = await deploy(1);
  const parcels = [await ship('first parcel'), await ship('second parcel'), await ship('third parcel')];
  await reaches(client, parcels[0]!, 'SUCCEEDED');
  await apps.pause(app, { processor: 'report' });
  await jobs.run(app, 'report');
  await jobs.pause(app, 'report');
  await older.drain();

  const newer = await deploy(2);
  await reaches(client, parcels[1]!, 'SUCCEEDED');
  await waitsFor(client, parcels[2]!, 'rate');
  await newer.drain();
}

async function writeOffice({ client, startWorker }: Life, app: string): Promise<void> {
  const { apps, jobs, runs } = client;
  const tasks = officeTasks(programOf(app));
  const submit = async (task: keyof typeof tasks, name: string, args: unknown = name): Promise<string> =>
    (await client.submit(tasks[task], args, { idempotencyKey: name, idempotencyMs: WEEK_MS })).id;
  const invoiceByName = (name: string) => submitAs(client, app, name, { processor: 'invoice', arguments: name });

  // The first run gets its key after the second one, and must still come first in the key's order.
  await apps.pause(app, { processor: 'invoice' });
  const prepared = await invoiceByName('prepared');
  await submit('invoice', 'with its key');
  const worker = await startWorker(app, {}, { tasks: Object.values(tasks) });
  await until('the run has its key', async () => (await runs.get(prepared)).key !== undefined);

  await waitsIn(client, await submit('offer', 'offer', 'old'), 'accepted');
  await jobs.put(app, 'refresh', { processor: 'refresh', arguments: 'scheduled' });
  await waitsIn(client, (await jobs.run(app, 'refresh')).id, 'never');
  await worker.drain();

  await submit('refresh', 'submitted');
  await submit('ticket', 'ticket', {});
  await invoiceByName('unprepared');
}

async function writePausedWorker(client: TaskdClient, app: string): Promise<void> {
  await client.apps.pauseWorker(app, 'canary');
  await submitAs(client, app, 'for any worker', { processor: 'probe', arguments: 'for any worker' });
  await client.jobs.put(app, 'probe', { processor: 'probe', arguments: 'trial' });
  await client.jobs.run(app, 'probe', { worker: 'canary' });
}

/** Both jobs first fire at `declaredDueMs`, on a Tuesday. March 8 is a Sunday. */
async function writeSchedules({ calendars, jobs }: TaskdClient, app: string): Promise<void> {
  const job = { processor: 'pending', missed: 'all' } as const;
  await calendars.put(app, 'office', { days: ['03-04', '03-05', '03-06'], workdays: ['2026-03-08'] });
  await jobs.put(app, 'workdays', { ...job, cron: '5 9 3-9 3 *', calendars: ['office'], onlyWorkdays: true });
  await jobs.put(app, 'spring', { ...job, cron: '0 5 9 1-7 * TUE', dialect: 'spring' });
}

async function writeDeclared(life: Life, app: string): Promise<void> {
  for (const write of [writeMailboxes, writeUndos, writeDeploys, writeOffice]) await write(life, app);
  for (const write of [writePausedWorker, writeSchedules]) await write(life.client, app);
}

/** Writes the state that a shard keeps for only a day, and kills the servers in the second of a run's three undos. */
async function killInUndo(life: Life, app: string): Promise<void> {
  const { servers, client, startWorker } = life;
  await writeAsks(life, app);
  let endUndo: (() => void) | undefined;
  const hang = (): Promise<void> => new Promise((resolve) => (endUndo = resolve));
  const { trip, car } = undoFlows('old', (_run, effect) => effect === 'undo old seat' && hang());
  const worker = await startWorker(app, { trip: trip!, car: car! });
  const forced = await book(client, app, 'forced');
  await client.runs.cancel(forced, { force: true });
  await reaches(client, forced, 'CANCELLED');
  await client.runs.cancel(await book(client, app, 'killed in an undo'));
  await until('the undo has begun', () => endUndo !== undefined);
  await servers.stop('SIGKILL');
  endUndo!();
  await worker.stop();
}

export const recordDeclared: Recording = recordTwice(declaredApps, writeDeclared, killInUndo);
