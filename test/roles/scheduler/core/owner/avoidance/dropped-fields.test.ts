import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { absenceMs } from '../../../../../../src/roles/scheduler/core/tables/tasks/ranks.js';
import t from '../../../../../support/tap.js';
import { RunState } from '../../harness.js';
import { type Conduct, Fleet, fails, works } from '../dispatch/fleet.js';

const passesOn = fails(1, {
  nonRetryable: true,
  refusesArguments: true,
  droppedField: { hash: 'v2', field: 'optOut' },
});
const once = () => ({ retry: { attemptsMax: 1 } });

function add(fleet: Fleet, id: string, hash: string, conduct: Conduct): void {
  const declaration = new taskd.TaskDeclaration({ name: 'p', schema: JSON.stringify({ title: hash }) });
  fleet.add(id, conduct, 1, { tasks: new Map([['p', { hash, declaration }]]) });
  fleet.pass(100);
}

/** The only worker of the new release has just left. */
function restarting(): Fleet {
  const fleet = new Fleet();
  add(fleet, 'old', 'v1', passesOn);
  add(fleet, 'old too', 'v1', passesOn);
  add(fleet, 'new', 'v2', works(1));
  fleet.remove('new');
  fleet.pass(100);
  return fleet;
}

const told = ({ h }: Fleet): unknown[] => h.take('keptSchemas').map(({ kept }) => kept.hash);

t.test('a run waits for the restart of the new worker, and one old worker speaks for all', async (t) => {
  const fleet = restarting();
  const runs = fleet.submit(200, once);
  fleet.pass(absenceMs / 2);
  t.match(fleet.h.core.views.run(runs[0]!), { state: RunState.READY, waitReason: { code: 'droppedField' } });
  t.same([fleet.starts.length, fleet.heldBack], [200, []]);
  add(fleet, 'new', 'v2', works(1));
  fleet.pass(2 * absenceMs);
  runs.push(...fleet.submit(20, once));
  fleet.pass(1_000);
  for (const run of runs) t.match(fleet.h.core.views.run(run), { state: RunState.SUCCEEDED, workerId: 'new' });
  t.same(told(fleet), ['v2', 'v2'], 'the new worker is sent nothing');
});

t.test('after a rollback, the runs go on, also those for one worker', async (t) => {
  const fleet = restarting();
  const runs = fleet.submit(2, (i) => ({ ...once(), policy: i === 0 ? null : { worker: 'old' } }));
  fleet.pass(absenceMs / 2);
  t.equal(fleet.starts.length, 2);
  for (const member of fleet.members.values()) member.conduct = works(1);
  fleet.pass(absenceMs);
  for (const run of runs) t.match(fleet.h.core.views.run(run), { state: RunState.SUCCEEDED, attempt: 1 });
  t.same(told(fleet), ['v2', 'v2', '', '']);
});

t.test('a new declaration ends the wait for the one that has left', async (t) => {
  const fleet = restarting();
  const [run] = fleet.submit(1, once);
  fleet.pass(100);
  for (const member of fleet.members.values()) member.conduct = works(1);
  add(fleet, 'newer', 'v3', works(1));
  t.equal(fleet.h.state(run!), RunState.SUCCEEDED);
  t.same(told(fleet).slice(-2), ['v3', 'v3']);
});
