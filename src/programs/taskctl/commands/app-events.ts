import type { Command } from 'commander';
import { appEventJson } from '../../../admin/operations/runs.js';
import { errorLine } from '../../../base/error-text.js';
import type { AppEvent } from '../../../client/events/app-events.js';
import { parseCount } from '../../../text/quantities.js';
import { isoInstant } from '../../../text/shown-instants.js';
import { appName } from '../new-names.js';
import type { WithSession } from './session.js';

interface EventFlags {
  readonly after?: string;
  readonly count?: number;
}

export function addAppEvents(apps: Command, withSession: WithSession): void {
  apps
    .command('events <app>')
    .description('print each run of an app when it ends, until you stop the command')
    .option('--after <CURSOR>', 'continue after this cursor (default: begin now)')
    .option('--count <N>', 'stop after this many runs', parseCount(1, Number.MAX_SAFE_INTEGER))
    .addHelpText(
      'after',
      `
With --json, each line is a JSON object with a run and its cursor.

Examples:
  taskctl apps events mail
  taskctl apps events mail --json --after "$(cat cursor.txt)"`,
    )
    .action((typed: string, { after, count = Number.POSITIVE_INFINITY }: EventFlags) =>
      withSession(async ({ client, output, onStop }) => {
        const app = await appName(client, typed);
        // Begin only for an app that exists, so that a mistyped name neither creates one nor waits for ever.
        await client.apps.limits(app);
        const events = client.apps.events(app, { after });
        onStop(() => void events.return());
        await events.cursor();
        if (!output.isJson) output.note(`waiting for runs of ${app} to end`);
        for await (const event of events) {
          if (output.isJson) output.jsonLine(appEventJson(event));
          else output.text(eventText(event));
          if (--count === 0) break;
          await output.room();
        }
        if (!output.isJson) output.note(`to continue, add --after ${await events.cursor()}`);
        return undefined;
      }),
    );
}

function eventText({ run }: AppEvent): string {
  const error = errorLine(run.error);
  return `${isoInstant(run.endedMs)} ${run.id} ${run.processor} ${run.state} ${error}`.trimEnd();
}
