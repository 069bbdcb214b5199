/** `npm run cost -- --base COMMIT`: compares the CPU time and the allocations per run with those of another build. */
import { Argument, Command } from 'commander';
import { thrownMessage } from '../../src/base/thrown.js';
import { checkFlags } from '../../src/programs/flag-rules.js';
import { parseCount } from '../../src/text/quantities.js';
import { builtClone } from '../cache/built-commit.js';
import { root } from '../support/programs.js';
import { loads } from './loads.js';
import { measureRound, usableCore } from './round.js';
import { judge, type Round } from './verdict.js';

interface Flags {
  readonly base: string;
  readonly rounds: number;
  readonly turns: number;
  readonly core?: number;
}

const row = (name: string, ...cells: string[]): string =>
  `  ${name.padEnd(28)}${cells.map((cell) => cell.padStart(9)).join('')}`;

async function compare(chosen: readonly string[], flags: Flags): Promise<void> {
  const core = usableCore(flags.core);
  const base = await builtClone(flags.base);
  for (const load of chosen.length > 0 ? chosen : Object.keys(loads)) {
    const beganMs = performance.now();
    const rounds: Round[] = [];
    while (rounds.length < flags.rounds) {
      const [a, b, c, d] = await measureRound([base, root, base, root], { load, core, turns: flags.turns });
      rounds.push({ base: [a!, c!], own: [b!, d!] });
    }
    const { figures, verdict } = judge(rounds);
    console.log(
      `${load}: ${verdict} (${Math.round((performance.now() - beganMs) / 1_000)} s, Node.js ${process.versions.node})`,
    );
    console.log(row('per run', 'base', 'this', 'ratio', 'noise'));
    for (const { name, base, own, ratio, noise } of figures) {
      console.log(
        row(
          name,
          ...[base, own].map((value) => value.toFixed(value < 1_000 ? 1 : 0)),
          ratio.toFixed(3),
          noise.toFixed(3),
        ),
      );
    }
    if (verdict === 'dearer') process.exitCode = 1;
  }
}

const epilogue = `
Loads:
${Object.entries(loads)
  .map(([name, { about }]) => `  ${name.padEnd(9)}${about}`)
  .join('\n')}

"ratio" is this build to the base, and "noise" is the base to itself. Within 5 % of CPU time, the builds are equal.
Exit codes: 0 no load is dearer, 1 a load is dearer, 2 the measurement failed.`;

const program = new Command('npm run cost --')
  .description('Compares the cost of a run in this working tree and in another build. Linux only.')
  .addArgument(new Argument('[load...]', 'default: all').choices(Object.keys(loads)))
  .requiredOption('--base <commit>', 'the commit to compare with, or the folder of a built clone')
  .option('--rounds <n>', 'repetitions with new processes; more of them lower the noise', parseCount(1, 100), 2)
  .option('--turns <n>', 'measured turns of a round, after half as many for the warm-up', parseCount(1, 200), 30)
  .option('--core <n>', 'the core on which all processes run (default: the last)', parseCount(0, 8_191))
  .addHelpText('after', epilogue)
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .action(compare);

// An exit removes the processes and folders of the round.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(2));
checkFlags(program, process.argv.slice(2), () => false);
await program.parseAsync().catch((error: unknown) => {
  console.error(`cost: ${thrownMessage(error)}`);
  process.exit(2);
});
