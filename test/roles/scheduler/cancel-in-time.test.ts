import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

for (const how of ['cancel', 'bulk cancel of delayed runs']) {
  t.test(`a ${how} takes effect at once, also while reads of the log are slow`, (t) =>
    onStage(async ({ client: { runs, bulk }, worker, elapse, shardSet }) => {
      let mails = 0;
      await worker({ mail: () => void mails++ });
      const { id } = await runs.submit('a', { processor: 'mail', arguments: 'Ada', delayMs: 1_000 });
      const delayed = await bulk.runs('a', 'cancel', { states: ['SCHEDULED'] });
      for (const { records } of shardSet().drivers) {
        const read = records.undamagedAt.bind(records);
        records.undamagedAt = (offset) => elapse(2_000).then(() => read(offset));
      }
      if (how === 'cancel') t.equal(Buffer.from((await runs.cancel(id)).arguments).toString(), '"Ada"');
      else await delayed.apply();
      t.same([(await runs.get(id)).state, mails], ['CANCELLED', 0]);
    }),
  );
}
