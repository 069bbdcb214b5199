import { run as runShape } from '../../../src/admin/http/shapes.js';
import { runJson } from '../../../src/admin/operations/runs.js';
import { allSettings, submissionOverlap } from '../../../src/model/setting-catalogue.js';
import { runFields } from '../../../src/programs/taskctl/commands/runs.js';
import { jobSettings, settingNames } from '../../../src/text/job-settings.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import { runSettings } from '../../support/options/table/settings.js';
import t from '../../support/tap.js';

const app = 'a';
const ofRuns = allSettings.filter(({ name }) => settingNames('run').some((key) => jobSettings[key]!.name === name));

t.test('a run shows each setting of the catalogue, also from the history, until it is erased', (t) =>
  onStage(async ({ client: { runs, budgets }, elapse }) => {
    await budgets.put(app, 'tokens', { concurrency: 100 });
    for (const { name } of [...ofRuns, submissionOverlap]) {
      const { value, with: needed } = runSettings[name]!;
      const settings = { ...needed, [name]: value };
      const { attemptsMax, delaysMs, ...others } = settings;
      const { id } = await runs.submit(app, { processor: 'p', ...others, retry: { attemptsMax, delaysMs } });
      const run = await runs.get(id);
      const expected = name === 'idempotencyKey' ? { ...settings, idempotencyMs: 86_400_000 } : settings;
      t.strictSame(run.settings, expected, name);
      t.strictSame(runShape.shape['settings'].parse(runJson(run)['settings']), expected, `${name} in JSON`);
      const key = Object.keys(jobSettings).find((each) => jobSettings[each]!.name === name)!;
      t.ok(runFields(run, 0)[name === 'attemptsMax' ? 'tries' : key], `${name} in taskctl`);
      await runs.cancel(id);
      await elapse(3_000);
      const past = async () => (await runs.historyPage({ app })).runs.find((each) => each.id === id)!;
      t.strictSame((await past()).settings, expected, `${name} in the history`);
      await runs.erase(id);
      t.strictSame([(await runs.get(id)).settings, (await past()).settings], [undefined, undefined], `${name} erased`);
    }
  }),
);

t.test('a plain run and a map have no settings', (t) =>
  onStage(async ({ client: { runs } }) => {
    const made = [await runs.submit(app, { processor: 'p' }), await runs.map(app, { processor: 'p', items: [1] })];
    for (const { id } of made) t.notOk('settings' in (await runs.get(id)));
  }),
);

t.test('a list of runs with large settings comes in pages that fit a frame', (t) =>
  onStage(async ({ client: { runs } }) => {
    const tags = range(32).map((i) => String(i).padEnd(120, 'x'));
    await runs.submitMany(app, new Array(400).fill({ processor: 'p', tags }));
    t.equal((await runs.list(app)).filter(({ settings }) => settings?.tags?.length === 32).length, 400);
  }),
);
