import type { ControlClient } from '../../../../src/admin/operations/control-client.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { control } from '../../../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { onStage } from '../../../roles/scheduler/policy-world.js';
import { lines } from '../../../support/fake-control-client.js';
import { noNameServers } from '../../../support/fake-name-servers.js';
import t from '../../../support/tap.js';

const { files } = nodeRuntime(silentLogger);

t.test('apps events prints ended runs, and says how to continue', (t) =>
  onStage(async (stage) => {
    const { apps, runs } = stage.client;
    let stop = (): void => {};
    const taskctl = async (line: string): Promise<{ code: number; out: string; err: string }> => {
      const printed = { out: '', err: '' };
      const code = await control(line.split(' '), {
        ...{ files, lines, nowMs: stage.now(), environment: {}, nameServers: noNameServers },
        onStop: (callback) => void (stop = callback),
        sink: { out: (text) => void (printed.out += text), err: (text) => void (printed.err += text) },
        connect: async () => ({ apps, close: async () => {} }) as unknown as ControlClient,
      });
      return { code, ...printed };
    };
    await stage.worker({ echo: (value: unknown) => value });
    t.match(await taskctl('apps events mistyped'), { err: /mistyped/ });
    const following = taskctl('apps events a');
    await stage.elapse(1_000);
    const { id } = await runs.submit('a', { processor: 'echo' });
    await stage.elapse(1_000);
    stop();
    const { code, out, err } = await following;
    t.match({ code, out }, { code: 0, out: new RegExp(`^\\S+ ${id} echo SUCCEEDED\n$`) });
    await runs.submit('a', { processor: 'echo', arguments: 7 });
    const resumed = await taskctl(`apps events a --json --count 1 ${/--after \S+/.exec(err)![0]}`);
    t.match(JSON.parse(resumed.out), { cursor: String, run: { result: 7 } });
  }),
);
