import { TaskdClient } from '../../../../src/client/client.js';
import { Fetcher } from '../../../../src/link/fetcher/fetcher.js';
import t from '../../../support/tap.js';
import { address, onSplitStage } from '../split/split-stage.js';

const runs = 20;

t.test('waiting for a result does not make the owner ask a remote broker where the log ends', (t) =>
  onSplitStage(async (stage) => {
    const { client, runtime } = stage;
    const observer = new TaskdClient({ servers: [address], runtime });
    const execute = async (): Promise<unknown> =>
      observer.runs.result((await client.runs.submit('a', { processor: 'noop' })).id);
    await stage.worker({ noop: () => {} });
    await execute();
    let checks = 0;
    const { poke } = Fetcher.prototype;
    Fetcher.prototype.poke = function () {
      checks++;
      poke.call(this);
    };
    t.teardown(() => {
      Fetcher.prototype.poke = poke;
    });
    for (let i = 0; i < runs; i++) await execute();
    t.ok(checks < runs / 2, `${checks} checks for ${runs} runs`);
  }),
);
