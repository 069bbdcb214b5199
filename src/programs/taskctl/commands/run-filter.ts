/** The flags that select runs, for searches, counts and bulk actions. */
import type { Command } from 'commander';
import { definedFields } from '../../../base/options.js';
import type { LabelConditions, RunConditions } from '../../../client/jobs/run-conditions.js';
import type { RunState } from '../../../model/run.js';
import { InputError } from '../../../text/input-error.js';
import { parseInstant } from '../../../text/instants.js';
import { parseKey, parseLabel } from '../../../text/job-settings.js';
import { parseRunId } from '../../../text/quantities.js';
import { shownInstant } from '../../../text/shown-instants.js';
import { plainText } from '../../../text/typed-text.js';
import { gathering } from '../../flag-rules.js';
import { jobNames } from '../new-names.js';
import type { CommandContext } from './session.js';

export interface RunFilterFlags {
  readonly state?: RunState[];
  readonly job?: string;
  readonly processor?: string;
  readonly key?: string;
  readonly label?: LabelConditions;
  readonly text?: string;
  readonly parent?: string;
  readonly worker?: string;
  readonly failure?: string;
  readonly waitsForSignal?: string;
  readonly waitsAbout?: string;
  readonly onlyMismatched?: true;
  readonly since?: number;
  readonly until?: number;
  readonly endedSince?: number;
  readonly endedUntil?: number;
  readonly onlyDeadLetters?: true;
  readonly withoutErased?: true;
}

/** Returns a parser for a list of states, each of which must be in `allowed`. */
export function parseStates(allowed: readonly RunState[]): (text: string) => RunState[] {
  return (text) =>
    text.split(',').map((part) => {
      const state = allowed.find((known) => known === plainText(part).toUpperCase());
      if (state === undefined) throw new InputError(`states are ${allowed.join(', ')}.`);
      return state;
    });
}

/** A name that is given with several values gets a list. */
function parseLabelCondition(text: string, before: LabelConditions = {}): LabelConditions {
  const labels = new Map(Object.entries(before));
  for (const [name, value] of Object.entries(parseLabel(text))) {
    const values = [...new Set([labels.get(name) ?? [], value].flat())];
    labels.set(name, values.length > 1 ? values : value);
  }
  return Object.fromEntries(labels);
}

/**
 * Adds the filters that make sense for runs in these `states`. `flag` is the option that makes the command act on many
 * runs, such as `--all`. It appears in each filter's help text, as in "with --all: only runs of this job". A command that
 * has its own --since gets no --since and --until.
 */
export function addRunFilter(command: Command, states: readonly RunState[], flag?: string): Command {
  const only = flag === undefined ? 'only runs' : `with ${flag}: only runs`;
  command
    .option('--job <name>', `${only} of this job`)
    .option('--processor <name>', `${only} of this processor`)
    .option('--key <key>', `${only} with this key`, parseKey)
    .option(
      '--label <name=value>',
      `${only} with this label; may be repeated, and for one name, any of its values will do`,
      gathering(parseLabelCondition),
    )
    .option('--text <text>', `${only} with this text in their id, job, processor, error, arguments or result`)
    .option('--parent <id>', `${only} that are children or parts of this run`, parseRunId)
    .option('--worker <id>', `${only} that this worker has, or had last`)
    .option('--failure <id>', `${only} of this group from "dlq failures"`);
  if (states.includes('SCHEDULED')) {
    command
      .option('--waits-for-signal <name>', `${only} that wait for a signal with this name`)
      .option('--waits-about <id>', `${only} that wait for a signal about this`)
      .option('--only-mismatched', `${only} that are held because their worker's code doesn't fit their steps`);
  }
  if (states.length > 1)
    command.option('--state <list>', `${only} in these states: ${states.join(', ')}`, parseStates(states));
  if (!command.options.some(({ long }) => long === '--since')) {
    command
      .option('--since <instant>', `${only} created at this time or later, such as "2h ago"`, parseInstant)
      .option('--until <instant>', `${only} created before this time`, parseInstant);
  }
  if (!states.includes('DEAD')) return command;
  command
    .option('--ended-since <instant>', `${only} that ended at this time or later`, parseInstant)
    .option('--ended-until <instant>', `${only} that ended before this time`, parseInstant);
  if (states.includes('SUCCEEDED'))
    command.option('--only-dead-letters', `${only} that are dead, and were neither replayed nor purged`);
  return flag === undefined ? command.option('--without-erased', 'leave out erased runs') : command;
}

/** Converts the flags to conditions of the client library. Also prints how taskctl interpreted the times. */
export async function conditionsOf(
  { client, output, nowMs }: CommandContext,
  app: string | undefined,
  flags: RunFilterFlags,
): Promise<RunConditions> {
  const { state, job, processor, key, label, text, parent, worker, failure, onlyDeadLetters, withoutErased } = flags;
  const { since, until, endedSince, endedUntil, waitsForSignal, waitsAbout, onlyMismatched } = flags;
  const times = {
    'created since': since,
    'created before': until,
    'ended since': endedSince,
    'ended before': endedUntil,
  };
  for (const [meaning, ms] of Object.entries(times)) {
    if (ms !== undefined) output.understood(`${meaning} ${shownInstant(ms, nowMs)}`);
  }
  return definedFields({
    job: job === undefined || app === undefined ? job : (await jobNames(client, app, job))[1],
    ...{ states: state, processor, key, labels: label, text, parent, worker, failure, onlyDeadLetters },
    ...{ waitsForSignal, waitsAbout, onlyMismatched },
    ...{ sinceMs: since, untilMs: until, endedSinceMs: endedSince, endedUntilMs: endedUntil },
    withErased: withoutErased && false,
  });
}
