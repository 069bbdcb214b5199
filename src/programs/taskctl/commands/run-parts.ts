/** The commands `taskctl runs map` and `taskctl runs parts`. A *part* is a run that belongs to a parent run. */

import type { Command } from 'commander';
import { partJson } from '../../../admin/operations/runs.js';
import { errorLine } from '../../../base/error-text.js';
import { mapItemsMax } from '../../../model/policy-rules.js';
import type { Part, RunState } from '../../../model/run.js';
import { runStates } from '../../../model/run.js';
import { clientOptions, settingNames } from '../../../text/job-settings.js';
import { jsonText, parseArguments, payloadValue } from '../../../text/json.js';
import { type Column, cut } from '../../../text/output.js';
import { parsePath } from '../../../text/paths.js';
import { counted, parseCount, parseDuration } from '../../../text/quantities.js';
import { readItemFile } from '../item-file.js';
import { appName, processorName } from '../new-names.js';
import { parseStates } from './run-filter.js';
import { runIdArgument, showSubmitted } from './runs.js';
import type { WithSession } from './session.js';
import { addSettingFlags, withFlagNames } from './setting-flags.js';

interface MapFlags {
  readonly items: string;
  readonly args?: Uint8Array;
  readonly wait?: number | true;
}

interface PartsFlags {
  readonly state?: RunState[];
  readonly from: number;
  readonly limit: number;
}

const mapSettings = settingNames('run').filter((name) => name !== 'parts' && name !== 'broadcast');

export function addRunParts(runs: Command, withSession: WithSession): void {
  const map = runs
    .command('map <app> <processor>')
    .description('run a processor once for each item of a file; returns once all items are on disk')
    .requiredOption('--items <path>', 'a JSON array, or one JSON value per line; "-" reads standard input', parsePath)
    .option('--args <json>', 'arguments for the --summary processor, as JSON or @FILE', parseArguments)
    .option('--wait [duration]', 'wait until the map has ended, at most this long (default: 60s)', parseDuration);
  addSettingFlags(map, mapSettings)
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs map mail send --items customers.jsonl --idempotency-key newsletter-7
  taskctl runs map photos resize --items photos.json --summary report --wait 10m

If the command fails or is stopped, repeat it with the same --idempotency-key: it adds only the missing items.`,
    )
    .action((app: string, processor: string, flags: MapFlags) => {
      const items = readItemFile(flags.items);
      return withSession(async (session) => {
        const { client, output } = session;
        const name = await appName(client, app);
        const options = {
          processor: await processorName(client, name, processor),
          items,
          ...(flags.args === undefined ? {} : { arguments: flags.args }),
          ...clientOptions(flags, mapSettings),
        };
        output.understood(counted(items.length, 'item'));
        return showSubmitted(session, await withFlagNames(client.runs.map(name, options)), flags.wait);
      });
    });

  runs
    .command('parts')
    .addArgument(runIdArgument())
    .description('list the parts of a run with their results')
    .option('--state <list>', `only parts in these states: ${runStates.join(', ')}`, parseStates(runStates))
    .option('--from <index>', 'start at the part with this index', parseCount(0, mapItemsMax), 0)
    .option('--limit <n>', 'maximum number to list', parseCount(1, mapItemsMax), 1_000)
    .addHelpText(
      'after',
      '\nExamples:\n  taskctl runs parts 3:1742\n  taskctl runs parts 3:1742 --state dead,timed_out',
    )
    .action((id: string, { state, from, limit }: PartsFlags) =>
      withSession(async ({ client, output }) => {
        const parts: Part[] = [];
        for await (const part of client.runs.parts(id, from)) {
          if (state !== undefined && !state.some((each) => each === part.state)) continue;
          if (parts.push(part) > limit) break;
        }
        output.list(parts.slice(0, limit), partColumns, partJson, `no matching parts in run ${id}`);
        const next = parts[limit];
        if (next !== undefined)
          output.note(`there are more parts: raise --limit, or continue with --from ${next.index}`);
        return undefined;
      }),
    );
}

function outcomeText({ result, error }: Part): string {
  const text = result.length === 0 ? errorLine(error) : jsonText(payloadValue(result));
  return cut(text.slice(0, 200), 80);
}

const partColumns: readonly Column<Part>[] = [
  ['INDEX', (part) => part.index],
  ['RUN', (part) => part.id ?? '-'],
  ['STATE', (part) => part.state ?? 'not created'],
  ['WORKER', (part) => part.workerId || '-'],
  ['RESULT OR ERROR', outcomeText, 'prose'],
];
