import t from '../../support/tap.js';
import { onStage } from './policy-world.js';

t.test('a cancel takes effect at once, also while reads of the log are slow', (t) =>
  onStage(async ({ client: { runs }, worker, elapse, shardSet }) => {
    let mails = 0;
    await worker({ mail: () => void mails++ });
    const { id } = await runs.submit('a', { processor: 'mail', arguments: 'Ada', delayMs: 1_000 });
    for (const { records } of shardSet().drivers) {
      const read = records.undamagedAt.bind(records);
      records.undamagedAt = (offset) => elapse(2_000).then(() => read(offset));
    }
    const { state, arguments: given } = await runs.cancel(id);
    t.same([state, mails, Buffer.from(given).toString()], ['CANCELLED', 0, '"Ada"']);
  }),
);
