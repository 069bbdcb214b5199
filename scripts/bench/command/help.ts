/** The texts of `--help`. */
import { benchmarks, contributorBenchmarks, flagsOf, userLoads } from './catalogue.js';
import type { Benchmark, Flag } from './flag.js';

function withNotes(text: string, notes: readonly (string | false | undefined)[]): string {
  const shown = notes.filter(Boolean).join('; ');
  return shown === '' ? text : `${text} (${shown})`;
}

const summaryOf = ({ summary, needs }: Benchmark): string => withNotes(summary, [needs && `needs ${needs}`]);

/** One line for each benchmark. */
export function listed(some: Readonly<Record<string, Benchmark>>): string {
  return Object.entries(some)
    .map(([name, benchmark]) => `  ${name.padEnd(12)}${summaryOf(benchmark)}`)
    .join('\n');
}

function described([name, flag]: [string, Flag]): string {
  const help = withNotes(flag.help, [
    flag.default !== undefined && `default: ${flag.default}`,
    flag.onlyWith && `only with --${flag.onlyWith}`,
    flag.notWith && `not with --${flag.notWith.join(' or --')}`,
    flag.needs && `needs ${flag.needs}`,
  ]);
  return `  ${`--${name} ${flag.value?.placeholder ?? ''}`.padEnd(18)}  ${help}\n`;
}

/** The flags of the benchmark `name`. Without a name, the list of all benchmarks. */
export function helpOf(name: string | undefined): string {
  if (name !== undefined) {
    const benchmark = benchmarks.get(name)!;
    const flags = [...flagsOf(benchmark)].map(described).join('');
    return `Usage: npm run bench -- ${name} [flags]\n\n${summaryOf(benchmark)}\n\n${flags}`;
  }
  return `Usage: npm run bench -- NAME [flags]

Loads for users. Each starts its own servers, or loads a running cluster with --server ADDRESS:
${listed(userLoads)}

Benchmarks for work on taskd itself:
${listed(contributorBenchmarks)}

To see the flags of one: npm run bench -- NAME --help
`;
}
