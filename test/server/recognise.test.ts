import { runLogsTopicName } from '../../src/model/system-topics.js';
import { recognise } from '../../src/server/repair/recognise.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { DamagedLog } from '../../src/storage/state-machine/damaged-log.js';
import t from '../support/tap.js';

t.test('a repair recognizes run logs whose first lines a wipe has blanked', async (t) => {
  async function* batches() {
    yield { batchClass: BatchClass.OWNER, records: [{ type: 0, targetTopicId: 0 }] };
  }
  t.match(await recognise([{ batches } as unknown as DamagedLog]), { name: runLogsTopicName });
});
