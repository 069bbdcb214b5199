import { Argument, type Command, Option } from 'commander';
import { logLineJson, runEventJson } from '../../../admin/operations/runs.js';
import { errorLine } from '../../../base/error-text.js';
import type { RunLogLine } from '../../../client/jobs/run-logs.js';
import type { EncodedOutput, WatchOptions } from '../../../client/jobs/run-output.js';
import type { Run } from '../../../model/run.js';
import { jsonText, payloadValue } from '../../../text/json.js';
import { cut } from '../../../text/output.js';
import { parseRunId } from '../../../text/quantities.js';
import { isoInstant } from '../../../text/shown-instants.js';
import { ExitCode } from '../../exit-codes.js';
import { stopSignal } from './bulk.js';
import type { WithSession } from './session.js';

interface LogFlags {
  readonly follow?: boolean;
}

export function addRunLogs(runs: Command, withSession: WithSession): void {
  runs
    .command('logs')
    .addArgument(new Argument('<id>', "a run's id, such as 3:1742").argParser(parseRunId))
    .description('show what a run has logged')
    .option('-f, --follow', 'also wait for new lines, until the run has ended')
    .addHelpText(
      'after',
      `
Each line has its time and the number of the attempt. With --json, each line is a JSON object.

Examples:
  taskctl runs logs 3:1742
  taskctl runs logs 3:1742 -f`,
    )
    .action((id: string, { follow = false }: LogFlags) =>
      withSession(async (session) => {
        const { client, output } = session;
        const signal = stopSignal(session);
        let count = 0;
        for await (const line of untilStopped(client.runs.logs(id, { follow, signal }), signal)) {
          count++;
          if (output.isJson) output.jsonLine(logLineJson(line));
          else output.text(logLineText(line));
        }
        if (count === 0 && !output.isJson && !signal.aborted) output.note(`run ${id} has logged nothing`);
        return undefined;
      }),
    );

  runs
    .command('watch')
    .addArgument(new Argument('<id>', "a run's id, such as 3:1742").argParser(parseRunId))
    .description("show a run's states, progress, log lines and output until it has ended")
    .option('--after <cursor>', 'show only the output behind this cursor, which --json shows')
    .addOption(
      new Option('--from <start>', "begin with what comes next, or at the run's last restart").choices([
        'latest',
        'restart',
      ]),
    )
    .option('--children', 'also show the output of its children and parts, and of theirs')
    .addHelpText(
      'after',
      `
The exit code is 7 if the run did not succeed. With --json, each event is a JSON object on one line.

Examples:
  taskctl runs watch 3:1742
  taskctl runs watch 3:1742 --from latest --children
  taskctl runs watch "$(taskctl runs submit reports build)"`,
    )
    .action((id: string, { after, from, children }: WatchOptions) =>
      withSession(async (session) => {
        const { client, output } = session;
        const signal = stopSignal(session);
        const events = client.runs.watchEncoded(id, { after, from, children, signal });
        for await (const event of untilStopped(events, signal)) {
          if (output.isJson) output.jsonLine(runEventJson(event));
          else if ('cursor' in event || event.type === 'expired') output.text(outputText(event));
          else output.text('run' in event ? stateText(event.run, 'isResumed' in event) : logLineText(event));
          if (event.type === 'end' && event.run.state !== 'SUCCEEDED') return ExitCode.RUN_FAILED;
        }
        return undefined;
      }),
    );
}

/** Ends without an error when Ctrl-C has aborted `signal`. */
async function* untilStopped<V>(values: AsyncIterable<V>, signal: AbortSignal): AsyncGenerator<V> {
  try {
    yield* values;
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

function stateText({ state, attempt, workerId, waitsFor, error, endedMs, result }: Run, isResumed: boolean): string {
  if (state === 'RUNNING') {
    const wait = waitsFor === '' ? '' : `, waits for ${waitsFor}`;
    return `RUNNING: attempt ${attempt}${isResumed ? ' resumed' : ''} on ${workerId}${wait}`;
  }
  if (endedMs === 0) return waitsFor === '' ? state : `${state}: waits for ${waitsFor}`;
  const outcome = state !== 'SUCCEEDED' ? errorLine(error) : result.length === 0 ? '' : jsonText(payloadValue(result));
  return outcome === '' ? state : `${state}: ${cut(outcome.slice(0, 1_000), 200)}`;
}

function outputText(event: EncodedOutput): string {
  const run = event.runId === undefined ? '' : `${event.runId} `;
  if (event.type === 'expired') return `${run}older output has expired`;
  if (event.type === 'discard') return `${run}output ${event.passage} is discarded`;
  const { attempt, step, passage, value } = event;
  const origin = step === undefined ? '' : ` of step ${jsonText(step)}`;
  return `${run}#${attempt} output ${passage}${origin}: ${jsonText(payloadValue(value))}`;
}

function logLineText({ timeMs, attempt, source, text, progress }: RunLogLine): string {
  const label =
    source === 'log' ? '' : source === 'progress' ? `${Math.floor((progress ?? 0) * 100)} % ` : `${source}: `;
  return `${isoInstant(timeMs)} #${attempt} ${label}${text}`.trimEnd();
}
