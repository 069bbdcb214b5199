import type { Command } from 'commander';
import { atOnce } from '../../../base/sliced.js';
import { pageSize } from '../../../runtime/paging.js';
import { parsePath } from '../../../text/paths.js';
import { counted } from '../../../text/quantities.js';
import { readTextFile } from '../../../text/text-file.js';
import { ExitCode } from '../../exit-codes.js';
import { appName } from '../new-names.js';
import { stopSignal } from './bulk.js';
import type { WithSession } from './session.js';

const fileBytesMax = 256 * 1024 * 1024;
/** Outcomes are printed, and Ctrl-C takes effect, after this many lines. */
const stepLines = 2_000;
/** After one of these errors, the following lines would most likely fail too. */
const outages = new Set(['NOT_SENT', 'NOT_READY', 'DEADLINE', 'OUTCOME_UNKNOWN', 'STORAGE_FULL']);

export function addSubmitMany(runs: Command, withSession: WithSession): void {
  runs
    .command('submit-many')
    .argument('<app>', 'the app whose workers execute the runs')
    .argument('<path>', 'a file with one run on each line; "-" reads standard input', parsePath)
    .description('submit many runs in order, and print the outcome of each')
    .addHelpText(
      'after',
      `
Each line is a JSON object with the fields of a submission in the HTTP API:
  {"processor":"send","arguments":{"to":"me@example.org"},"idempotencyKey":"welcome-17"}
A bad line doesn't stop the others. The exit code is 1 unless all runs were submitted.
The file may have up to 256 MiB.

Examples:
  taskctl runs submit-many mail runs.jsonl
  jq -c '.[] | {processor: "send", arguments: .}' customers.json | taskctl runs submit-many mail - --json`,
    )
    .action((app: string, path: string) => {
      const lines = readTextFile(path, fileBytesMax)
        .split('\n')
        .flatMap((text, i) => (text.trim() === '' ? [] : [{ text, line: i + 1 }]));
      return withSession(async (session) => {
        const { client, output } = session;
        const { parseJsonBody } = await import('../../../admin/http/json-body.js');
        const { submitEach } = await import('../../../admin/http/submissions.js');
        const name = await appName(client, app);
        const stop = stopSignal(session);
        const size = pageSize(client, stepLines);
        let submitted = 0;
        let isOutage = false;
        let from = 0;
        for (; from < lines.length && !stop.aborted && !isOutage; from += size) {
          const step = lines.slice(from, from + size);
          const outcomes = await submitEach(client, name, step, ({ text }) => atOnce(parseJsonBody(text, 'the line')));
          for (const [i, outcome] of outcomes.entries()) {
            const { line } = step[i]!;
            if ('id' in outcome) submitted++;
            else isOutage ||= outages.has(outcome.error.code);
            if (output.isJson) output.jsonLine({ line, ...outcome });
            else if ('id' in outcome)
              output.text(
                `${line}: ${outcome.id}${outcome.isDuplicate ? ` (duplicate${outcome.state ? `, ${outcome.state}` : ''})` : ''}`,
              );
            else output.text(`${line}: error: ${outcome.error.message}`);
          }
        }
        const rest = from < lines.length ? `; stopped before line ${lines[from]!.line}` : '';
        output.note(`${submitted} of ${counted(lines.length, 'run')} submitted${rest}`);
        return submitted === lines.length ? undefined : ExitCode.FAILED;
      });
    });
}
