import { join } from 'node:path';
import { loads } from '../../scripts/cost/loads.js';
import { measureRound, usableCore } from '../../scripts/cost/round.js';
import { Program, root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

t.test('each load ends its runs, and reports what they have used', async (t) => {
  for (const load of Object.keys(loads)) {
    const [sample] = await measureRound([root], { load, core: usableCore(undefined), turns: 1 });
    for (const { bytes } of [sample!.server, sample!.client])
      t.ok(bytes > 1_000 && bytes < 10_000_000, `${load}: ${bytes} bytes`);
  }
});

t.test('an unknown base is refused', async (t) => {
  const program = new Program('cost', join(root, 'build', 'scripts', 'cost', 'cost.js'), ['--base', 'no-such-commit']);
  t.equal((await program.exited).code, 2);
  t.match(program.lastLines.join(), /give a commit of this repository/);
});
