/** Creates command-line flags from the table in job-settings.ts, and converts their values to client options. */

import { type Command, Option } from 'commander';
import type { ControlClient } from '../../../admin/operations/control-client.js';
import { editedArguments, type FindOriginal } from '../../../admin/operations/edited-arguments.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import type { Labels } from '../../../model/labels.js';
import { clientOptions, jobSettings, optionName, parseLabel } from '../../../text/job-settings.js';
import { orNone } from '../../../text/typed-text.js';
import { gathering } from '../../flag-rules.js';

export function flagOf(name: string): string {
  return `--${jobSettings[name]?.repeated?.flag ?? name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** Adds a flag for each of the settings. If `isResettable`, each flag also accepts `none`. */
export function addSettingFlags(
  command: Command,
  names: readonly string[],
  { isResettable }: { readonly isResettable?: boolean } = {},
): Command {
  for (const name of names) {
    const setting = jobSettings[name]!;
    const { placeholder, help, heading, repeated } = setting;
    const parse = setting.parseFlag ?? setting.parse;
    const option = new Option(`${flagOf(name)} ${placeholder}`, help).argParser(
      isResettable ? orNone(parse, setting.isFreeText) : parse,
    );
    if (repeated !== undefined) {
      const add = (text: string, before: unknown): unknown =>
        isResettable && text === 'none'
          ? text
          : repeated.parse(text, (before === 'none' ? undefined : before) as never);
      option.argParser(gathering(add)).attributeName = () => name;
    }
    command.addOption(option.helpGroup(heading));
  }
  return command;
}

/** The flags `--args` and `--label` of a command that starts runs, other than `runs submit`. */
export interface StartFlags {
  readonly args?: Uint8Array;
  readonly label?: Labels;
}

export function labelOption(help: string): Option {
  return new Option('--label <name=value>', `${help}; may be repeated`).argParser(gathering(parseLabel));
}

export function startOptions({ args, label }: StartFlags): { arguments?: Uint8Array; labels?: Labels } {
  return { ...(args && { arguments: args }), ...(label && { labels: label }) };
}

/** Like `clientOptions`, but converts the flag value `none` to null. */
export function changedOptions(flags: object, names: readonly string[]): Record<string, unknown> {
  const values = Object.entries(flags).map(([name, value]) => [name, value === 'none' ? null : value]);
  return clientOptions(Object.fromEntries(values), names);
}

/** Removes the options that are null, so that they get their defaults. */
export function withoutNull(options: object): Record<string, unknown> {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== null));
}

const flagsByOption = new Map(Object.keys(jobSettings).map((name) => [optionName(name), flagOf(name)]));

/**
 * Awaits `call`. If it rejects with INVALID, rewrites the error message: each option name, such as `everyMs`, becomes
 * the name of its flag.
 */
export async function withFlagNames<T>(call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (cause) {
    if (!isTaskdError(cause, ErrorCode.INVALID)) throw cause;
    const message = cause.message.replace(/(?<!\S)[a-z]+[A-Z]\w+/g, (word) => flagsByOption.get(word) ?? word);
    throw new TaskdError(cause.code, message, { cause });
  }
}

/** Like `startOptions`, if `--args` replaces the arguments of a job or a run, whose types it keeps. */
export async function editOptions(
  client: ControlClient,
  flags: StartFlags,
  find: FindOriginal,
): Promise<ReturnType<typeof startOptions>> {
  const json = flags.args;
  return { ...startOptions(flags), ...(json && { arguments: await editedArguments(client, find, { json }) }) };
}
