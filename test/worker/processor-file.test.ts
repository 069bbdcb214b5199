import { loadProcessor } from '../../src/worker/processors/processor-file.js';
import t from '../support/tap.js';

t.test("a processor's name is not confused with a property of the default export", async (t) => {
  const plain = 'data:text/javascript,export default () => 1';
  const ofBytes = 'data:text/javascript,export default { bytes: true, run() {} }';
  for (const name of ['apply', 'call', 'bind', 'name', 'toString', 'run', 'bytes']) {
    t.equal(await loadProcessor(plain, name), (await import(plain)).default, name);
    t.match(await loadProcessor(ofBytes, name), { bytes: true }, name);
  }
  const url = 'data:text/javascript,export default { apply() {}, run() {} }';
  for (const name of ['apply', 'run']) t.equal(await loadProcessor(url, name), (await import(url)).default[name]);
});

t.test('a file exports only what handles one run, and needs no start', async (t) => {
  for (const source of ['{ process() {} }', '{ batch: { size: 2, waitMs: 0 }, run() {} }', "{ file: '/p.js' }"]) {
    await t.rejects(
      loadProcessor(`data:text/javascript,export default ${source}`, 'p'),
      /a processor file can't export/,
    );
  }
});
