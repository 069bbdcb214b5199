import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';
import { checkStories } from './check.js';
import { nodeKit } from './hosts/node-kit.js';
import { needs } from './needs.js';
import { type Story, uses } from './story.js';
import { stalls } from './table/stalls.js';
import { stories } from './table.js';

// A stall takes 10 real seconds, and so does an undo that the code no longer reaches. node.long.test.ts plays those stories too.
const isSlow = (story: Story): boolean =>
  stalls.includes(story) || (uses(story.events, 'deploy') && uses(story.expect, 'left'));
const quick = stories.filter((story) => !isSlow(story));

t.test('Node.js kit', (t) => checkStories(t, 'Node.js kit', nodeKit, quick));

t.test('the stories are plain data with names of their own, and many run on all hosts', async (t) => {
  t.strictSame(JSON.parse(JSON.stringify(stories)), stories);
  t.equal(new Set(stories.map(({ name }) => name)).size, stories.length);
  const everywhere = stories.filter((story) => !Object.values(needs).some((need) => need.isIn(story)));
  t.ok(everywhere.length >= 45, `${everywhere.length} of ${stories.length} run on all hosts`);
  for (const [name, need] of Object.entries(needs)) t.ok(stories.some(need.isIn), `a story needs ${name}`);
});

t.test('the manual says what each host lacks, and why', async (t) => {
  const page = readFileSync(join(root, 'docs', 'reference', 'rules', 'flow-hosts.md'), 'utf8');
  const rows = [...page.matchAll(/^\| (.+?) +\| (.+?) +\| \S.*\|$/gm)].slice(2);
  t.strictSame(
    rows.map(([, need, hosts]) => [need, hosts]),
    Object.entries(needs).map(([name, { lackedBy }]) => [name, lackedBy.join(', ')]),
  );
});
