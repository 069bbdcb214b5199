import fs from 'node:fs';
import { join, sep } from 'node:path';
import { Topics } from '../../../../src/client/topics/topics.js';
import { Follower } from '../../../../src/follow/follower.js';
import type { TopicDirectory } from '../../../../src/link/topic-directory.js';
import { selectionOf } from '../../../../src/programs/patterns.js';
import { Agent } from '../../../../src/programs/taskd/agent/agent.js';
import { AgentState } from '../../../../src/programs/taskd/agent/agent-state.js';
import { brokerAndClient, temporaryFolder } from '../../../support/broker-node.js';
import { recordAt } from '../../../support/record-at.js';
import t from '../../../support/tap.js';

for (const isStored of [false, true]) {
  t.test(
    `a batch without an answer is stored once by the next agent; it was ${isStored ? '' : 'not '}stored`,
    async (t) => {
      const { client, runtime, node } = await brokerAndClient(t);
      const { topicId } = await client.topics.create('logs', 1, false);
      const folder = temporaryFolder(t);
      const file = join(folder, 'app.log').replaceAll(sep, '/');
      const options = { selection: selectionOf([file], () => false), recordStart: undefined, fromEnd: false };
      const lines = async (): Promise<string[]> => {
        const log = node.broker.taskLog(topicId, 0);
        const end = (await new Topics(client.topics).describe('logs')).states[0]!.highWatermark;
        const records = await Promise.all(Array.from({ length: end }, (_, offset) => recordAt(log, offset)));
        return records.flatMap((record) => (record?.key === undefined ? [] : Buffer.from(record.value!).toString()));
      };

      fs.writeFileSync(file, 'one\ntwo\n');
      const followers = new Set<Follower>();
      const { scan } = Follower.prototype;
      t.capture(Follower.prototype, 'scan', function (this: Follower) {
        followers.add(this);
        return scan.call(this);
      });
      const first = await AgentState.open(runtime.files, join(folder, 'state'));
      await new Promise<void>((resolve) => {
        const anyBroker: TopicDirectory['anyBroker'] = async (...call) => {
          if (isStored) await client.topics.anyBroker(...call);
          // From here on, this agent does nothing more, as if it were killed.
          resolve();
          return new Promise(() => {});
        };
        const topics = {
          named: client.topics.named.bind(client.topics),
          ask: client.topics.ask.bind(client.topics),
          anyBroker,
        };
        const clock = Object.create(runtime.clock, { timer: { value: () => ({ cancel() {} }) } });
        const frozen = { ...runtime, clock: Object.assign(clock, { monotonicMs: () => 0, wallMs: Date.now }) };
        void new Agent(frozen, topics as TopicDirectory, first, { ...options, topic: 'logs', host: 'h' }).run();
      });
      await first.close();
      // A kill would close its log file too.
      for (const follower of followers) follower.close();

      // The batch no longer depends on its file.
      fs.rmSync(file);
      fs.writeFileSync(file, 'three\n');
      const second = await AgentState.open(runtime.files, join(folder, 'state'));
      const agent = new Agent(runtime, client.topics, second, { ...options, topic: 'logs', host: 'h' });
      const running = agent.run();
      while (!(await lines()).includes('three'));
      agent.stop();
      await running;
      await second.close();
      t.same([await lines(), second.batches], [['one', 'two', 'three'], []]);
    },
  );
}
