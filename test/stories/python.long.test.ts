import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { packageFolder, python as system, withPackage } from '../../scripts/cache/python.js';
import { run } from '../../scripts/package/tools.js';
import { installPackage } from '../support/python.js';
import t from '../support/tap.js';
import { checkStories, type Play } from './check.js';
import { served } from './hosts/served.js';
import { canExpress } from './needs.js';
import { everyThirdStory } from './table.js';

const python = await installPackage();
const program = join(packageFolder, 'tests', 'story_hosts.py');

/** The pool and the kit take both kinds of functions. They get a plain one wherever that can express the story. */
function withFunction(play: Play): Play {
  return canExpress('Python sync', play.story) ? play : { ...play, processor: `${play.processor}.async` };
}

t.jobs = 4;

for (const kind of ['sync', 'async', 'pool'] as const) {
  const host = served('http', [python, '-B', program, kind]);
  t.test(`Python ${kind}`, (t) =>
    checkStories(t, `Python ${kind}`, (plays, folder) => host(plays.map(withFunction), folder)),
  );
}

t.test('Python async, on uvloop', async (t) => {
  const host = served('http', [await withPackage(system, ['requirements-uvloop.txt']), '-B', program, 'uvloop']);
  await checkStories(t, 'Python async', (plays, folder) => host(plays.map(withFunction), folder), everyThirdStory);
});

t.test('Python kit', (t) =>
  checkStories(t, 'Python kit', async (plays, folder) => {
    writeFileSync(join(folder, 'plays.json'), JSON.stringify(plays.map(withFunction)));
    return JSON.parse(await run(packageFolder, python, '-B', program, 'kit', join(folder, 'plays.json')));
  }),
);
