/** Turns the results of the benchmarks into docs/internals/benchmarks.md. */
import type { BenchResult } from './bench.js';
import { baseOption, type Section, type Side, sections } from './benchmarks-sections.js';

export interface Circumstances {
  readonly machine: string;
  readonly day: string;
}

const intro =
  '`npm run bench -- all` writes this page. The first tables have the loads that applications have; the later ones ' +
  'measure single parts. The servers shared the machine with the load, over loopback. CPU time per run is that of all ' +
  'processes, with client, worker and database. Measurements on a small machine differ by 15 % or more, so compare ' +
  'only the rows of one table. For large installations and takeover times, see [performance.md](performance.md).';

/** `bench rpc` and `bench idle` join the names of metrics in camel case. The other benchmarks use a dot. */
function metricOf({ metrics }: BenchResult, { prefix }: Side, name: string): number | undefined {
  return metrics[prefix + name] ?? metrics[prefix + name[0]!.toUpperCase() + name.slice(1)];
}

function figure(value: number | undefined): string {
  return value?.toLocaleString('en', { maximumSignificantDigits: value < 100 ? 2 : 3 }) ?? '';
}

function table(rows: readonly (readonly string[])[]): string {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  const lines = [rows[0]!, widths.map((width) => '-'.repeat(width)), ...rows.slice(1)];
  return lines.map((row) => `| ${row.map((cell, column) => cell.padEnd(widths[column]!)).join(' | ')} |`).join('\n');
}

const wrapped = (text: string): string => text.replace(/(.{1,120})(?: |$)/g, '$1\n').trimEnd();

/** Names each figure in which a rival beats the first side. More is better only for rates. */
function rivalsAhead({ columns }: Section, sides: readonly Side[], result: BenchResult): string[] {
  const rivals = sides.filter((side) => side.isRival && metricOf(result, side, Object.keys(columns)[0]!) !== undefined);
  const lines = rivals.flatMap((rival) => {
    const wins = Object.entries(columns).flatMap(([name, heading]) => {
      const [theirs, ours] = [metricOf(result, rival, name), metricOf(result, sides[0]!, name)];
      if (theirs === undefined || ours === undefined || figure(theirs) === figure(ours)) return [];
      const isAhead = name.endsWith('PerSec') ? theirs > ours : theirs < ours;
      return isAhead ? [`"${heading}" (${figure(theirs)} against ${figure(ours)})`] : [];
    });
    const isAmbiguous = rivals.some((other) => other !== rival && other.name === rival.name);
    const name = isAmbiguous ? `${rival.name} with ${rival.terms.split(':')[0]}` : rival.name;
    return wins.length === 0 ? [] : [`${name} beats taskd in ${wins.join(' and in ')}.`];
  });
  return rivals.length === 0 ? [] : [wrapped(lines.join(' ') || 'No rival beats taskd in this table.')];
}

function sectionText(section: Section, result: BenchResult, { machine, day }: Circumstances): string {
  const [first, ...others] = Object.keys(section.columns) as [string, ...string[]];
  const hasBase = Object.keys(result.metrics).some((name) => name.startsWith('base'));
  const sides = section.sides(result.config).filter(({ prefix }) => hasBase || !prefix.includes('base'));
  const ours = metricOf(result, sides[0]!, first)!;
  const rows = sides.map((side) => {
    const value = metricOf(result, side, first);
    const more = others.map((name) => figure(metricOf(result, side, name)));
    if (value === undefined) return [side.name, 'not measured', '', ...more, side.terms];
    return [side.name, figure(value), figure(value / ours), ...more, side.terms];
  });
  const [heading, ...headings] = Object.values(section.columns);
  const head = ['system', heading!, 'ratio to taskd', ...headings, section.termsHeading];
  const commands = Object.values(section.commands).map(
    (command) => `\`npm run bench -- ${hasBase ? command : command.replace(baseOption, '')}\``,
  );
  const how = section.rounds === 1 ? 'One round' : `Medians of ${section.rounds} rounds in which the sides took turns`;
  return [
    `## ${section.title}`,
    ...commands,
    wrapped(section.load),
    table([head, ...rows]),
    ...rivalsAhead(section, sides, result),
    wrapped(`${how}, on ${day}. The machine: ${machine}.`),
  ].join('\n\n');
}

/** Returns `page` with a new text for one section. The other sections stay as they are. */
export function renewedPage(page: string, renewed: Section, result: BenchResult, circumstances: Circumstances): string {
  const earlier = page.split(/^(?=## )/m).map((text) => text.trimEnd());
  const texts = sections.flatMap((section) =>
    section === renewed
      ? sectionText(section, result, circumstances)
      : earlier.filter((text) => text.startsWith(`## ${section.title}\n`)),
  );
  return `${['# Benchmarks', wrapped(intro), ...texts].join('\n\n')}\n`;
}
