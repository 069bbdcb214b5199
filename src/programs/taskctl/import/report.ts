/**
 * Reports the *findings* of an import: how the imported jobs behave differently in taskd, which jobs were not imported,
 * and warnings about the whole file.
 */

import type { Output } from '../../../text/output.js';
import { ExitCode } from '../../exit-codes.js';
import type { Conversion, Draft, Finding } from './draft.js';

const namesPerLine = 5;

const differencesOf = (draft: Draft): Finding[] => [...draft.differences, ...draft.generalDifferences];
const nameOf = ({ app, name, source }: Draft): string => `${app}/${name} (${source})`;

/** The findings in JSON output. */
export function findingsJson({ drafts, warnings }: Conversion): Record<string, unknown> {
  const entry = ({ app, name, source }: Draft, finding: Finding): object => ({ app, name, source, ...finding });
  return {
    differences: drafts.flatMap((draft) =>
      draft.refusal ? [] : differencesOf(draft).map((each) => entry(draft, each)),
    ),
    notImported: drafts.flatMap((draft) => (draft.refusal ? [entry(draft, draft.refusal)] : [])),
    warnings,
  };
}

/** Prints the findings to standard error. The most important ones come last, so that they stand out. */
export function noteFindings(output: Output, { drafts, warnings }: Conversion): void {
  const imported = drafts.filter(({ refusal }) => refusal === undefined);
  const general = byFinding(imported, (draft) => draft.generalDifferences);
  const particular = byFinding(imported, (draft) => draft.differences);
  const refused = byFinding(drafts, ({ refusal }) => (refusal ? [refusal] : []));
  for (const [text, jobs] of general) noteFinding(output, 'DIFFERS', text, jobs, namesPerLine);
  for (const [text, jobs] of particular) noteFinding(output, 'DIFFERS', text, jobs);
  for (const [text, jobs] of refused) noteFinding(output, 'NOT IMPORTED', text, jobs);
  for (const warning of warnings) output.note(`WARNING: ${warning}`);
}

/** Returns the names of the jobs that have each finding, by the finding's text. */
function byFinding(drafts: readonly Draft[], findingsOf: (draft: Draft) => readonly Finding[]): Map<string, string[]> {
  const groups = new Map<string, string[]>();
  for (const draft of drafts) {
    for (const { reason, remedy } of findingsOf(draft)) {
      const text = `${reason}. Remedy: ${remedy}.`;
      if (!groups.has(text)) groups.set(text, []);
      groups.get(text)!.push(nameOf(draft));
    }
  }
  return groups;
}

/** Prints a finding once, followed by its jobs. JSON output has a line for each job instead. */
function noteFinding(output: Output, label: string, text: string, jobs: string[], namesMax = jobs.length): void {
  if (jobs.length === 1 || output.isJson) {
    for (const job of jobs) output.note(`${label}: ${job}: ${text}`);
    return;
  }
  output.note(`${label}: ${jobs.length} jobs: ${text}`);
  const named = jobs.slice(0, namesMax);
  for (let at = 0; at < named.length; at += namesPerLine)
    output.note(`  ${named.slice(at, at + namesPerLine).join(', ')}`);
  if (jobs.length > namesMax) output.note(`  and ${jobs.length - namesMax} more, which --json lists`);
}

/** One line with the counts. `verb` is "imported" or "can be imported". */
export function summaryOf({ drafts }: Conversion, verb: string): string {
  const imported = drafts.filter(({ refusal }) => refusal === undefined);
  const paused = imported.filter(({ job }) => job.paused).length;
  const differing = imported.filter((draft) => differencesOf(draft).length > 0).length;
  return `${imported.length} of ${drafts.length} jobs ${verb}: ${paused} paused, ${differing} with differences`;
}

export function exitCodeFor({ drafts }: Conversion): ExitCode {
  return drafts.some(({ refusal }) => refusal !== undefined) ? ExitCode.FAILED : ExitCode.OK;
}
