import { spawnSync } from 'node:child_process';
import t from '../../support/tap.js';

/** Cancels a flow with branches that nobody awaits, and then runs `rest`, in a process of its own. */
function afterCancel(rest: string, flags: string[] = [], before = '') {
  const program = `
    import { FakeJournal } from '${new URL('./fake-journal.js', import.meta.url)}';
    import { AttemptStopped } from '${new URL('../../../src/worker/attempts/run-error.js', import.meta.url)}';
    ${before}
    const journal = new FakeJournal();
    const flow = async ({ step, sleep, waitFor }) => {
      waitFor('a').then(() => {});
      (async () => await sleep('b', 5))();
      Promise.any([waitFor('c'), waitFor('d')]);
      waitFor('e').finally(() => journal.clock.settle().then(() => step('late', () => {})));
      await waitFor('f');
    };
    await journal.run(flow);
    journal.isCancelled = true;
    await journal.run(flow);
    await journal.clock.settle();
    console.log('alive');
    ${rest}`;
  return spawnSync(process.execPath, [...flags, '--input-type=module', '-e', program], { encoding: 'utf8' });
}

t.test('the cancel of steps and waits ends no process, but any other rejection does', async (t) => {
  for (const flags of [[], ['--unhandled-rejections=strict']]) {
    const ended = afterCancel(`Promise.reject(new AttemptStopped('cancelled', 'my own'));`, flags);
    t.match(ended, { status: 1, stdout: /^alive\n$/, stderr: /AttemptStopped: my own/ });
  }
});

t.test("a program's listener gets only the other rejections", async (t) => {
  const listener = `process.on('unhandledRejection', (reason) => console.log(reason));`;
  t.match(afterCancel('Promise.reject(7);', [], listener), { status: 0, stdout: /^alive\n7\n$/, stderr: /^$/ });
});
