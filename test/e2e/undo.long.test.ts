import { undoLoad } from '../../scripts/e2e/undo/undo-load.js';
import t from '../support/tap.js';

t.test('through cancels, failures and kills, each effect of a trip is kept, undone or named', async (t) => {
  const { wrong, counts } = await undoLoad(100, 2, (text) => t.comment(text));
  t.strictSame(wrong, []);
  t.ok(counts['effects undone']! > 0);
});
