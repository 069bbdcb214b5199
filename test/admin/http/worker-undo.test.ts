import { TaskdClient } from '../../../src/client/client.js';
import { type Answer, openHttpServer } from '../../support/http-server.js';
import type { Values } from '../../support/options/row.js';
import { poll } from '../../support/poll.js';
import t, { type Test } from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers });
t.teardown(() => client.close());

const refused = (message: RegExp) => ({ body: { error: { message } } });
const undoing = { steps: true, announcesSteps: true, undoesSteps: true };
const resumable = { ...undoing, resumable: true };

/** Logs a worker in. The result takes a run, with functions that send requests about it. */
async function login(t: Test, app: string, profile: object = undoing, headers: Record<string, string> = {}) {
  const body = { processors: ['p'], ...profile };
  const worker = (await ask('POST', `/apps/${app}/workers`, { body, headers })).body.id;
  t.teardown(() => ask('DELETE', `/workers/${worker}`));
  return async (): Promise<Values> => {
    const [run] = (await ask('POST', `/workers/${worker}/take`, { body: { waitMs: 30_000 } })).body.runs;
    const post = (name: string, body?: object): Promise<Answer> =>
      ask('POST', `/workers/${worker}/${name}`, { body: { leaseToken: run.leaseToken, ...body } });
    const mark = async (name: string) => (await post('starts', { name, hasUndo: true })).body;
    const book = async (name: string) => (await mark(name)).mayBegin && post('steps', { name, result: `${name} 1` });
    return { ...run, post, mark, book };
  };
}

async function flow(t: Test, app: string) {
  const { id } = await client.runs.submit(app, { processor: 'p', retry: { attemptsMax: 1 } });
  return { id, take: await login(t, app) };
}

/** What the manual asks of a worker for one execution of an undoing run. */
async function undoAll({ undos, steps, post }: Values, undo: (value: string) => object): Promise<void> {
  const stored = (name: string) => steps.find((each: Values) => each.name === name);
  for (const { step, name } of undos) {
    const isWaiting = stored(name)?.isDue === false || !(await post('starts', { name })).body.mayBegin;
    if (isWaiting || (await post('steps', { name, ...undo(stored(step).value) })).body.state === 'waiting') {
      return void (await post('suspensions'));
    }
  }
  await post('reports');
}

t.test('a cancelled run undoes its steps and calls, the last first, and retries an undo', async (t) => {
  const { id, take } = await flow(t, 'trip');
  const takeChild = await login(t, 'trip', { processors: ['child'] });
  const first = await take();
  await first.mark('charge');
  await first.book('room');
  await first.post('steps', { name: 'charge', result: 'charge 1' });
  await first.post('calls', { name: 'car', run: { processor: 'child' }, hasUndo: true });
  const child = await takeChild();
  t.match(child.stableId, /^[0-9a-f-]{36}$/, 'also for a worker without steps');
  await child.post('reports', { result: 'car 1' });
  await first.post('waits', { name: 'go' });
  await first.post('suspensions');
  t.equal((await client.runs.get(id)).hasUndo, true);
  for (let i = 0; i < 2; i++) await ask('POST', `/runs/${id}/cancel`);

  const second = await take();
  t.match(second, { isCancelled: true, isUndoing: true, stableId: first.stableId, entries: 8 });
  t.same(
    second.steps.map(({ name, state }: Values) => `${name} ${state}`),
    ['room succeeded', 'charge succeeded', 'car succeeded', 'go cancelled'],
  );
  const never = { mayBegin: false, isCancelled: true };
  t.same((await second.post('starts', { name: 'mail' })).body, never);
  t.same((await second.post('starts', { name: 'mail', hasUndo: true, cancellable: false })).body, never);
  t.match((await second.post('calls', { name: 'bus', run: { processor: 'child' } })).body, { state: 'cancelled' });
  t.same((await second.post('starts', { name: 'sorry', cancellable: false })).body, { mayBegin: true });
  await second.post('steps', { name: 'sorry' });
  const undone: string[] = [];
  const undo = (value: string) => (undone.push(value) === 2 ? { error: '503', retryAfterMs: 300 } : { result: 'x' });
  await undoAll(second, undo);

  const third = await take();
  t.same(third.undos[0], { step: 'charge', name: 'taskd.undo charge' });
  t.match(third.steps.at(-1), { undoes: 'charge', state: 'waiting', isDue: true });
  await undoAll(third, undo);
  t.same(undone, ['car 1', 'charge 1', 'charge 1', 'room 1']);
  t.match(await client.runs.result(id), { state: 'CANCELLED', isUndoIncomplete: undefined, hasUndo: undefined });
  t.match((await ask('GET', `/runs/${id}/steps`)).body.steps, [
    { name: 'charge', hasUndo: true, isUndone: true, tries: 1 },
    { name: 'room', isUndone: true },
    { name: 'car', isUndone: true },
    { name: 'go' },
    { name: 'sorry' },
    { undoes: 'car', value: null },
    { undoes: 'charge', tries: 2 },
    { undoes: 'room' },
  ]);
});

t.test('a cancel lets a step finish whose answer may still be on its way, unless it is forced', async (t) => {
  const { id } = await client.runs.submit('overtaken', { processor: 'p' });
  const profile = { processors: ['p'], ...undoing, resumable: true };
  const worker = (await ask('POST', '/apps/overtaken/workers', { body: profile })).body.id;
  t.teardown(() => ask('DELETE', `/workers/${worker}`));
  const post = async (name: string, body: object) => (await ask('POST', `/workers/${worker}/${name}`, { body })).body;
  const [{ leaseToken }] = (await post('exchange', { waitMs: 30_000 })).runs;
  await post('starts', { leaseToken, name: 'ticket' });
  await post('steps', { leaseToken, name: 'ticket' });
  await client.runs.cancel(id);
  const stopped = () => post('exchange', { waitMs: 20 });
  await poll(async () => (await stopped()).stop.length > 0);
  t.same((await stopped()).finishStep, [leaseToken]);
  await client.runs.cancel(id, { force: true });
  await poll(async () => (await stopped()).finishStep.length === 0);
});

t.test('a failed run keeps its error, and names only the tries that may have had an effect', async (t) => {
  const { id, take } = await flow(t, 'failed');
  const { post, mark, book } = await take();
  await book('room');
  const marked = await mark('refused');
  t.same(await mark('refused'), marked, 'a repeat marks nothing more');
  t.same((await post('try-ends', { name: 'refused' })).body, { index: marked.index + 1 });
  await mark('declined');
  await post('steps', { name: 'declined', error: 'no' });
  await mark('slow');
  await post('steps', { name: 'slow', error: 'timeout', isUnknown: true });
  await mark('cut');
  t.same((await post('try-ends', { name: 'cut', isUnknown: true })).body, {});
  await mark('silent');
  await post('reports', { error: 'no seats' });
  await undoAll(await take(), () => ({}));
  const error = /outcome of "slow", "cut", "silent" is unknown.*no seats/;
  t.match(await client.runs.result(id), { state: 'DEAD', isUndoIncomplete: true, error });
  const unknown = (await client.runs.steps(id)).filter(({ isUnknown }) => isUnknown);
  t.same(
    unknown.map(({ name }) => name),
    ['slow', 'cut', 'silent'],
  );
});

t.test('a late try stays unknown after a later success, until its function has ended', async (t) => {
  const { id, take } = await flow(t, 'late');
  const { post, mark, book } = await take();
  for (const name of ['given up', 'ended']) {
    await mark(name);
    const { index, isDue } = (await post('steps', { name, error: 'timeout', retryAfterMs: 0, isLate: true })).body;
    if (!isDue) await poll(async () => (await post('changes', { knownEntries: index + 1 })).body.steps.length > 0);
    await book(name);
  }
  t.same((await post('try-ends', { name: 'ended', endsLateTry: true })).body, { index: 10 });
  t.same((await post('try-ends', { name: 'ended', endsLateTry: true })).body, {}, 'a repeat stores nothing');
  await mark('unstored');
  t.same((await post('try-ends', { name: 'unstored', isLate: true })).body, { index: 12 });
  t.match(await post('steps', { name: 'other', isLate: true }), refused(/isLate needs an error/));
  t.match(await post('try-ends', { name: 'ended', isLate: true, endsLateTry: true }), refused(/in a later request/));
  await post('reports', { error: 'no seats' });
  await undoAll(await take(), () => ({}));
  const error = /outcome of "given up", "unstored" is unknown/;
  t.match(await client.runs.result(id), { state: 'DEAD', isUndoIncomplete: true, error });
  t.same(
    (await client.runs.steps(id)).filter(({ isUnknown }) => isUnknown).map(({ name }) => name),
    ['given up', 'unstored'],
  );
});

/** Returns the execution of a run without undos that was cancelled while it waited. */
async function cancelled(t: Test, app: string, profile: object, headers?: Record<string, string>): Promise<Values> {
  const { id } = await client.runs.submit(app, { processor: 'p' });
  const take = await login(t, app, profile, headers);
  const { post } = await take();
  await post('waits', { name: 'go' });
  await post('suspensions');
  await client.runs.cancel(id);
  return take();
}

t.test('after a cancel, only the steps and calls that are not cancellable begin', async (t) => {
  const { id, post, beginsStepsAfterCancel } = await cancelled(t, 'strict', resumable, { 'user-agent': 'mine' });
  t.equal(beginsStepsAfterCancel, undefined);
  t.same((await post('starts', { name: 'mail' })).body, { mayBegin: false, isCancelled: true });
  t.match((await post('calls', { name: 'bus', run: { processor: 'child' } })).body, { state: 'cancelled' });
  t.same((await post('starts', { name: 'refund', cancellable: false })).body, { mayBegin: true });
  await post('steps', { name: 'refund' });
  const both = { name: 'car', run: { processor: 'child' }, hasUndo: true, keep: true };
  t.match(await post('calls', both), refused(/keep or hasUndo/));
  await post('reports');
  t.match(await client.runs.result(id), { state: 'CANCELLED', isUndoIncomplete: true, error: /"mail" was refused/ });
});

t.test('the refund of a Python worker of 0.5.0 begins, although it lacks "cancellable"', async (t) => {
  const { post } = await cancelled(t, 'lenient', resumable);
  t.same((await post('starts', { name: 'refund' })).body, { mayBegin: true });
});

t.test('an undo that has failed for good is listed again in a replay, with its key', async (t) => {
  const { id, take } = await flow(t, 'replay');
  const first = await take();
  for (const name of ['room', 'charge']) await first.book(name);
  await first.post('reports', { error: 'no seats' });
  await undoAll(await take(), (value) => (value === 'charge 1' ? { error: 'the bank is closed' } : {}));
  t.match(await client.runs.result(id), { state: 'DEAD', error: /the undo of "charge" has failed/ });
  await client.dead.replay(id);
  const again = await take();
  t.match(again, { undos: [{ step: 'charge' }], idempotencyBase: first.idempotencyBase });
  t.equal(again.undos.length, 1);
});

t.test('only force skips the undoing', async (t) => {
  const { id, take } = await flow(t, 'force');
  const { post, book } = await take();
  await book('room');
  await post('waits', { name: 'go' });
  await post('suspensions');
  const cancel = async (force: unknown) => (await ask('POST', `/runs/${id}/cancel`, { body: { force } })).body;
  t.match(await cancel(false), { state: 'CANCELLING', hasUndo: true });
  t.match(await cancel('yes'), { error: { message: /force/ } });
  await cancel(true);
  t.match(await client.runs.result(id), { state: 'CANCELLED', isUndoIncomplete: true, error: /"room"/ });
});

t.test('an erasure is answered with the runs whose undoing it has cut off', async (t) => {
  const { id, take } = await flow(t, 'erased');
  const { post, mark } = await take();
  await mark('room');
  await post('reports', { error: 'the worker gives up' });
  await client.runs.result(id);
  t.match((await ask('GET', '/apps/erased/processors')).body.processors, [{ undoIncomplete: [id] }]);
  const body = { action: 'erase', processor: 'p' };
  const left = { status: 409, body: { error: { code: 'CONFLICT', left: [id] } } };
  t.match(await ask('POST', '/apps/erased/bulk/runs', { body }), left);
  t.match(await ask('POST', `/runs/${id}/erase`), left);
  t.match(await ask('DELETE', '/apps/erased?erase=true'), left);
  const bulk = await ask('POST', '/apps/erased/bulk/runs', { body: { ...body, withUndoIncomplete: true } });
  t.same(bulk.body.undoIncomplete, [id]);
  const answer = { status: 200, body: { undoIncomplete: [id] } };
  const headers = { prefer: 'wait=5, return=representation' };
  t.match(await ask('POST', `/runs/${id}/erase`), { status: 204 }, 'only if the request asks for it');
  t.match(await ask('POST', `/runs/${id}/erase`, { headers }), answer);
  t.match(await ask('DELETE', '/apps/erased?erase=true', { headers }), answer);
});

t.test('a marked try keeps its key, and wrong requests are refused', async (t) => {
  const { take } = await flow(t, 'wrong');
  const { post, mark, book } = await take();
  const { idempotencyKey } = await mark('pay');
  t.match((await post('steps', { name: 'pay', error: 'no', retryAfterMs: 60_000 })).body, { idempotencyKey, tries: 1 });
  await book('room');
  t.match(await mark('room'), { error: { message: /used twice/ } });
  t.match(await post('steps', { name: 'taskd.undo room' }), refused(/only for a run with "isUndoing"/));
  await mark('car');
  t.match(await post('calls', { name: 'car', run: { processor: 'child' } }), refused(/stored "car" as a step/));
  t.match(await post('steps', { name: 'car', isUnknown: true }), refused(/needs an error/));

  await client.runs.submit('plain', { processor: 'p' });
  const plain = await (await login(t, 'plain', { steps: true, announcesSteps: true }))();
  t.match(await plain.post('starts', { name: 'a', hasUndo: true }), refused(/"undoesSteps": true/));
  const call = { name: 'a', run: { processor: 'child' }, hasUndo: true };
  t.match(await plain.post('calls', call), refused(/"undoesSteps": true/));
});
