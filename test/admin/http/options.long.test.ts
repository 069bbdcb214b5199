/** Passes the table of options through the library, HTTP and taskctl. */
import { asTemporal, httpCaller, libraryCaller, taskctlCaller } from '../../support/options/callers.js';
import { passOptions } from '../../support/options/pass-options.js';
import { openStage } from '../../support/options/stage.js';
import t from '../../support/tap.js';

for (const isProtected of [false, true]) {
  t.test(isProtected ? 'each option of tokens arrives' : 'each option arrives', async (t) => {
    const stage = await openStage(t, isProtected);
    await t.test('through taskctl', (t) => passOptions(t, stage, taskctlCaller(stage)));
    if (!isProtected) {
      await t.test('through the library', (t) => passOptions(t, stage, libraryCaller(stage)));
      await t.test('as Temporal values', (t) => passOptions(t, stage, libraryCaller(stage, asTemporal)));
    }
    // HTTP comes last, because its workers stay, and go on sending requests.
    await t.test('through HTTP', (t) => passOptions(t, stage, httpCaller(stage)));
  });
}
