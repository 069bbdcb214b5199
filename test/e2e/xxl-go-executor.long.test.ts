/** The real Go executor of XXL-JOB works for taskd. scripts/e2e/xxl/go/main.go has its handlers. */
import { spawn } from 'node:child_process';
import { installGoExecutor } from '../../scripts/e2e/xxl/install.js';
import { withXxlCluster } from '../../scripts/e2e/xxl/xxl-cluster.js';
import t from '../support/tap.js';

const program = await installGoExecutor();

t.test('200 overlapping runs of one handler each get their own result', (t) =>
  withXxlCluster([], async ({ client, gateways, token }) => {
    const executor = spawn(program, [gateways[0]!.url, token, 'go'], { stdio: 'ignore' });
    t.teardown(() => void executor.kill('SIGKILL'));
    const submit = async (processor: string, given: string): Promise<string> =>
      (await client.runs.submit('go', { processor, arguments: given, retry: { attemptsMax: 1 } })).id;
    // More than the executor has slots: they must not keep the other handler waiting.
    const held = [await submit('hold', '')];
    held.push(...(await Promise.all(Array.from({ length: 70 }, () => submit('hold', '')))));
    const names = Array.from({ length: 200 }, (_, i) => `run ${i}`);
    const ids = await Promise.all(names.map((name) => submit('echo', name)));
    t.same(
      await Promise.all(ids.map(async (id) => (await client.runs.result(id, 90_000)).value)),
      names.map((name) => `did ${name}`),
    );
    t.same((await client.runs.logPage(ids[0]!)).lines, [], 'the placeholder for a log is not copied');
    await client.runs.cancel(held[0]!);
    t.match(await client.runs.result(held[0]!), { state: 'CANCELLED' });
  }),
);
