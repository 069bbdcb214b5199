/** Passes the table of options through both Python clients. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { root } from '../../scripts/support/programs.js';
import { pythonCaller } from '../support/options/callers.js';
import { passOptions } from '../support/options/pass-options.js';
import { openStage } from '../support/options/stage.js';
import { installPackage } from '../support/python.js';
import t from '../support/tap.js';

const python = await installPackage();
const program = join(root, 'clients', 'python', 'tests', 'table_calls.py');

/** These never reach a scheduler. test_client.py and test_erasure.py cover them. */
const localParameters = [
  'bulk_runs(with_erased)',
  'bulk_runs(with_undo_incomplete)',
  'count(limit)',
  'count(within)',
  'erase(with_undo_incomplete)',
  'remove_app(with_undo_incomplete)',
  'result(timeout)',
];

for (const client of ['Client', 'AsyncClient']) {
  t.test(`each option arrives through Python's ${client}`, async (t) => {
    const stage = await openStage(t);
    const child = spawn(python, [program, client, stage.url], { stdio: ['pipe', 'pipe', 'inherit'] });
    t.teardown(() => void child.kill());
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const read = async () => JSON.parse((await lines.next()).value!);
    const caller = pythonCaller(async (call) => {
      child.stdin.write(`${JSON.stringify(call)}\n`);
      const { answer, error } = await read();
      if (error !== undefined) throw new Error(error);
      return answer;
    });
    await passOptions(t, stage, caller);
    child.stdin.end();
    t.same(await read(), localParameters, 'each other parameter has a row in support/options/table/');
  });
}
