/** The commands `taskctl runs steps` and `taskctl runs signal`. */
import type { Command } from 'commander';
import { stepJson, stepOutcome } from '../../../admin/operations/steps.js';
import { errorLine } from '../../../base/error-text.js';
import type { StoredStep } from '../../../client/jobs/run-steps.js';
import type { RunStep } from '../../../model/steps.js';
import { InputError } from '../../../text/input-error.js';
import { parseKey } from '../../../text/job-settings.js';
import { parseArguments } from '../../../text/json.js';
import { type Column, cut } from '../../../text/output.js';
import { counted, duration, parseRunId } from '../../../text/quantities.js';
import { distance, pastDistance } from '../../../text/shown-instants.js';
import { appName, processorName } from '../new-names.js';
import { runIdArgument, signalText } from './runs.js';
import type { WithSession } from './session.js';
import { labelOption, type StartFlags, startOptions } from './setting-flags.js';

interface SignalFlags extends StartFlags {
  readonly about?: string;
  readonly app?: string;
  readonly idempotencyKey?: string;
  readonly signalKey?: string;
  readonly submit?: string;
}

/** Maximum number of signal names in the note on a run's inbox. */
const namesMax = 5;

export function addRunSteps(runs: Command, withSession: WithSession): void {
  runs
    .command('steps')
    .addArgument(runIdArgument())
    .description('list the steps, waits and children of a run, with their results')
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs steps 3:1742
  taskctl runs steps 3:1742 --json | jq '.[] | select(.state == "waiting")'`,
    )
    .action((id: string) =>
      withSession(async ({ client, output, nowMs }) => {
        const { steps, inbox, throttles } = await client.runs.storedTimeline(id);
        const json = new Map<StoredStep, unknown>();
        if (output.isJson) for (const step of steps) json.set(step, await stepJson(step));
        output.list(steps, stepColumns(nowMs), (step) => json.get(step), `run ${id} has no stored steps`);
        if (inbox.length > 0) {
          const names = [...new Set(inbox.map(signalText))];
          const shown = [...names.slice(0, namesMax), ...(names.length > namesMax ? ['…'] : [])].join(', ');
          output.note(`the inbox has ${counted(inbox.length, 'signal')} that no wait has taken: ${shown}`);
        }
        if (throttles !== undefined) {
          const { count, lastMs, error } = throttles;
          const when = `${counted(count, 'time')}, last ${pastDistance(lastMs, nowMs)}`;
          output.note(`the run was throttled ${when}: ${errorLine(error)}`);
        }
        return undefined;
      }),
    );

  const signal = runs
    .command('signal')
    .argument('[id]', "a run's id, such as 3:1742; leave it out with --app and --idempotency-key")
    .argument('[name]', "the name of the signal, as in the processor's waitFor")
    .argument('[value]', 'JSON, @FILE with JSON in it, or - for standard input')
    .description('send a signal to a run; returns once it is on disk')
    .option('--about <id>', 'only a waitFor with the same about takes the signal')
    .option('--app <name>', 'with --idempotency-key: the app of the run')
    .option('--idempotency-key <key>', 'the run that has this key, instead of an id', parseKey)
    .option('--signal-key <key>', 'of several signals to a run with this key, only the first takes effect', parseKey)
    .option('--submit <processor>', 'if no run has the --idempotency-key, first submit one for this processor')
    .option('--args <json>', 'with --submit: the arguments of the run, as JSON or @FILE', parseArguments)
    .addOption(labelOption('with --submit: a label of the run'))
    .addHelpText(
      'after',
      `
Examples:
  taskctl runs signal 3:1742 approved
  taskctl runs signal 3:1742 approval true --about call-7
  taskctl runs signal 3:1742 packed '{"box":7}'
  taskctl runs signal --app shop --idempotency-key order-17 packed @box.json --signal-key event-5
  taskctl runs signal --app shop --idempotency-key order-18 paid --submit order --args '{"id":18}'

If the run doesn't wait for the signal yet, it is kept in the run's inbox.`,
    )
    .action(() => {
      const flags = signal.opts<SignalFlags>();
      const { app, idempotencyKey, signalKey, submit } = flags;
      const [name, text, ...surplus] = signal.args.slice(app === undefined ? 1 : 0);
      if ((app === undefined) !== (idempotencyKey === undefined) || name === undefined || surplus.length > 0) {
        return signal.error('error: give either ID NAME [VALUE], or --app, --idempotency-key and NAME [VALUE]');
      }
      const id = app === undefined ? parsed('the id', signal.args[0]!, parseRunId) : undefined;
      if (id === undefined && /^\d+:\d+$/.test(name)) {
        return signal.error('error: give either the id of a run, or --app and --idempotency-key');
      }
      for (const flag of ['args', 'label'] as const)
        if (flags[flag] !== undefined && submit === undefined) return signal.error(`error: --${flag} needs --submit`);
      if (submit !== undefined && id !== undefined) {
        return signal.error('error: --submit needs --app and --idempotency-key instead of an id');
      }
      const value = text === undefined ? undefined : parsed('the value', text, parseArguments);
      return withSession(async ({ client, output }) => {
        const target = id ?? { app: await appName(client, app!), idempotencyKey: idempotencyKey! };
        const processor = submit === undefined ? undefined : await processorName(client, app!, submit);
        await client.runs.signal(target, name, value, {
          about: flags.about,
          idempotencyKey: signalKey,
          submit: processor === undefined ? undefined : { processor, ...startOptions(flags) },
        });
        const doubt = doubtAbout(name, value !== undefined);
        if (doubt !== undefined) output.note(`the signal's name ${JSON.stringify(name)} ${doubt}`);
        const run = id === undefined ? `the run with the key "${idempotencyKey}"` : `run ${id}`;
        output.done(`the signal "${name}" is stored for ${run}`, { ...(id ? { id } : { app, idempotencyKey }), name });
        return undefined;
      });
    });
}

/** Says why the name of a signal is probably a mistake. Any name is valid, so the signal is still sent. */
function doubtAbout(name: string, hasValue: boolean): string | undefined {
  if (name !== name.trim()) {
    return `has spaces around it, so a wait for ${JSON.stringify(name.trim())} won't take it: send it again without them`;
  }
  const isValue = /^[{["'@]/.test(name) || (!hasValue && /^(true|false|null|-|-?\d+(\.\d+)?)$/.test(name));
  return isValue ? 'looks like a value: if it is one, send it again, with the name before the value' : undefined;
}

/** Parses an argument whose position depends on the flags. An error names it as `what`. */
function parsed<T>(what: string, text: string, parse: (text: string) => T): T {
  try {
    return parse(text);
  } catch (error) {
    throw error instanceof InputError ? new InputError(`${what} is invalid: ${error.message}`) : error;
  }
}

function stepColumns(nowMs: number): Column<StoredStep>[] {
  return [
    ['NAME', (step) => step.name],
    ['KIND', (step) => (step.undoes === undefined ? (step.role ?? step.kind) : 'undo')],
    ['STATE', (step) => step.state],
    ['STARTED', (step) => pastDistance(step.startedMs, nowMs)],
    ['TOOK', (step) => (step.endedMs === undefined ? '-' : duration(Math.max(0, step.endedMs - step.startedMs)))],
    ['DETAILS', (step) => details(step, nowMs)],
    ['RESULT OR ERROR', (step) => cut(stepOutcome(step), 80), 'prose'],
  ];
}

function details(step: RunStep, nowMs: number): string {
  const { tries = 0, child, signals, signal, about, dueMs, hasUndo, isUndone, isUnknown, undoes } = step;
  const all = [
    undoes !== undefined && `undoes ${cut(undoes, 60)}`,
    hasUndo && (isUndone ? 'undone' : isUnknown ? 'outcome unknown' : 'has an undo'),
    child && `${child.processor} ${child.runId ?? ''}`.trim(),
    signal === undefined ? signals && `takes ${cut(signals.join(' or '), 60)}` : `got ${signal}`,
    about !== undefined && `about ${about}`,
    tries > 1 && `${tries} tries`,
    dueMs !== undefined && `due ${distance(dueMs, nowMs)}`,
  ];
  return all.filter(Boolean).join(', ') || '-';
}
