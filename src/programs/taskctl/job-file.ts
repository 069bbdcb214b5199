/**
 * Reads the files of `taskctl jobs put --file`. Settings can be written in short form (`timeout: 10m`) or as
 * `taskctl --json jobs get` prints them (`timeoutMs: 600000`). That command's output is therefore a valid job file.
 */

import { isDeepStrictEqual } from 'node:util';
import type { Edit } from '../../admin/operations/edited-arguments.js';
import type { JobDialect } from '../../model/job.js';
import type { JobDefinition } from '../../model/job-definition.js';
import { catalogue } from '../../model/setting-catalogue.js';
import { asEncoded } from '../../model/values/encoded.js';
import { joinPayload } from '../../model/values/trailer.js';
import { InputError } from '../../text/input-error.js';
import {
  clientOptions,
  type Form,
  jobSettings,
  optionName,
  settingNames,
  withInstants,
} from '../../text/job-settings.js';
import { bodyValue, jsonText, utf8Text } from '../../text/json.js';
import { payloadOfUntyped, tooManyDigits } from '../../text/long-integers.js';
import { parseDigestText } from '../../text/quantities.js';
import { inputName, readTextFile } from '../../text/text-file.js';
import { parseChoice, parseSwitch } from '../../text/typed-text.js';
import {
  anything,
  type EntryKind,
  isMapping,
  type ListEntry,
  listEntries,
  one,
  readYamlList,
  type SettingReader,
  several,
  texts,
} from '../../text/yaml-list.js';

export interface JobFileEntry {
  readonly app: string;
  readonly name: string;
  readonly job: JobDefinition;
  /** Set if the entry has its arguments as JSON. Their types depend on the stored job, so `job` lacks them. */
  readonly edit?: Edit;
  /**
   * True if the entry says `dialect: format-1`. That is the cron dialect of jobs created by the first release of taskd.
   * Such an entry is accepted only if the job already exists with that dialect, and the entry changes neither its cron
   * expression nor its time zone.
   */
  readonly isFormat1: boolean;
  /** File, line and name, for messages: `jobs.yaml:12, job mail/digest`. */
  readonly place: string;
  /** Notes that tell the user how ambiguous arguments were interpreted. */
  readonly notes: readonly string[];
}

const bytesMax = 4 * 1024 * 1024;

const name = one((text) => {
  if (text === '') throw new InputError('it is empty: give it a name.');
  return text;
});
const base64 = one((text) => {
  const bytes = Buffer.from(text, 'base64');
  if (bytes.toString('base64') === text) return bytes;
  throw new InputError('it is not base64.');
});

const names = settingNames('job');

/**
 * Returns the reader for the short form of a setting. A setting that is a list accepts a YAML list, a single mapping,
 * or one string in the syntax of the command line. A setting whose flag may be repeated accepts a list of its values.
 */
function readerOf({ parse, parseEntry, fromFields, repeated }: Form): SettingReader {
  return (value, note) => {
    const read = (each: unknown, parseText: Form['parse']): unknown =>
      fromFields !== undefined && isMapping(each)
        ? fromFields(texts(each, note) as Record<string, string>)
        : one(parseText)(each, note);
    if (repeated !== undefined && Array.isArray(value)) {
      const add = (before: unknown, each: unknown): unknown =>
        one((text) => repeated.parse(text, before as never))(each, note);
      return listEntries(value).reduce(add, undefined);
    }
    if (parseEntry === undefined) return read(value, parse);
    if (Array.isArray(value)) return listEntries(value).map((each) => read(each, parseEntry));
    return isMapping(value) ? [read(value, parseEntry)] : read(value, parse);
  };
}

function readersOf(key: string): (readonly [string, SettingReader])[] {
  const setting = jobSettings[key]!;
  const { parsePrinted, parseEntry } = setting;
  const short = [key, readerOf(setting)] as const;
  if (parsePrinted === undefined) return [short];
  return [short, [optionName(key), (parseEntry === undefined ? one : several)(parsePrinted)]];
}

/** Reads `Job.taskSettings` as the entry's own settings are read. */
const taskSettings: SettingReader = (value, note) => {
  if (!isMapping(value))
    throw new InputError('it is not a mapping: keep what "jobs get --json" has printed, or remove it.');
  const known = Object.entries(value).filter(([key]) => Object.hasOwn(jobs.readers, key));
  return Object.fromEntries(known.map(([key, each]) => [key, jobs.readers[key]!(each, note)]));
};

/** Leaves out the values that are still those of the task, so that they don't become the job's own. */
function withoutTaskSettings(entry: ListEntry): ListEntry {
  const settings: Record<string, unknown> = { ...entry.settings };
  for (const [key, value] of Object.entries((settings['taskSettings'] ?? {}) as Record<string, object>)) {
    if (isDeepStrictEqual(settings[key], value)) delete settings[key];
    else if ((key === 'labels' || key === 'uses') && settings[key] !== undefined) {
      const own = Object.entries(settings[key]!).filter(([name, each]) => Reflect.get(value, name) !== each);
      settings[key] = Object.fromEntries(own);
    }
  }
  return { ...entry, settings };
}

const jobs: EntryKind = {
  noun: 'job',
  required: ['app', 'name', 'processor'],
  named: ['app', 'name'],
  ignored: [
    'version',
    'isDeclared',
    'nextFire',
    'fires',
    'skipped',
    'skips',
    'skippedBy',
    'pausedBy',
    'pauseReason',
    'waitsFor',
    'waitReason',
    'recentRuns',
    'lastEnded',
    'failing',
    'currentRun',
    'refusal',
    'warning',
    'problem',
    'problemReason',
    'argumentsTypesAreOld',
  ],
  nullable: ['argumentsTypes'],
  readers: {
    app: name,
    name,
    processor: name,
    arguments: anything,
    argumentsTypes: anything,
    argumentsBase64: base64,
    argumentsArtifact: one(parseDigestText),
    paused: one(parseSwitch),
    ...Object.fromEntries(names.flatMap(readersOf)),
    dialect: one(parseChoice([...catalogue.dialect.choices!, 'format-1'])),
    taskSettings,
  },
};

/** The fields of an entry that `entryOf` reads directly. It reads the other settings with `valueIn`. */
interface JobSettings {
  readonly app: string;
  readonly name: string;
  readonly processor: string;
  readonly zone?: string;
  readonly dialect?: JobDialect;
  readonly arguments?: unknown;
  readonly argumentsTypes?: unknown;
  readonly argumentsBase64?: Uint8Array;
  readonly argumentsArtifact?: string;
  readonly paused?: boolean;
}

/**
 * Reads the jobs in a file, or in standard input if `path` is `-`. If an entry is invalid, throws an
 * `InputError` with the line number.
 */
export function readJobFile(path: string): JobFileEntry[] {
  return parseJobFile(readTextFile(path, bytesMax), inputName(path));
}

export function parseJobFile(text: string, path: string): JobFileEntry[] {
  if (text.trim() === '') throw new InputError(`${path} is empty: write [] for no jobs`);
  const places = new Map<string, string>();
  return readYamlList(text, path, jobs).map((entry) => {
    const job = entryOf(withoutTaskSettings(entry));
    const key = JSON.stringify([job.app, job.name]).normalize('NFC');
    const before = places.get(key);
    if (before !== undefined) {
      throw new InputError(`${entry.place}: the job is listed twice, also at ${before}: remove one`);
    }
    places.set(key, entry.place.split(', ', 1)[0]!);
    return job;
  });
}

/** Returns the value of a setting, whether the entry uses the short form or the form that `jobs get` prints. */
function valueIn({ settings, place }: ListEntry, key: string): unknown {
  const option = optionName(key);
  const printed = option === key ? undefined : settings[option];
  if (printed === undefined) return settings[key];
  if (settings[key] !== undefined) {
    throw new InputError(`${place}: ${key} and ${option} mean the same: remove one of them`);
  }
  // `jobs get` prints some defaults as special values: an empty list, or 0 for the attempts and the timeout. Treat
  // these values as if the setting were absent.
  const isDefault = Array.isArray(printed)
    ? printed.length === 0
    : printed === 0 && (key === 'attempts' || key === 'timeout');
  return isDefault ? undefined : printed;
}

function entryOf(entry: ListEntry): JobFileEntry {
  const { settings, place, notes } = entry;
  const { app, name, processor, dialect, paused, ...rest } = settings as unknown as JobSettings;
  const given = Object.fromEntries(names.map((key) => [key, valueIn(entry, key)]));
  const values = withInstants(given, { zone: rest.zone, dialect }, (key) => `${place}: ${key}`);
  if (dialect === 'format-1') values['dialect'] = undefined;
  if (
    rest.arguments !== undefined &&
    rest.argumentsBase64 !== undefined &&
    // Older releases printed JSON with a repeated key as a string.
    rest.arguments !== utf8Text(rest.argumentsBase64) &&
    jsonText(rest.arguments) !== jsonText(bodyValue(rest.argumentsBase64))
  ) {
    throw new InputError(`${place}: arguments and argumentsBase64 differ: remove the one you did not edit`);
  }
  const types =
    rest.argumentsTypes === undefined ? undefined : rest.argumentsTypes === null ? '' : jsonText(rest.argumentsTypes);
  const raw = rest.argumentsBase64 && joinPayload(rest.argumentsBase64, types ?? '');
  const json = raw === undefined && rest.arguments !== undefined ? Buffer.from(jsonText(rest.arguments)) : undefined;
  const payload = raw ?? (json && payloadOfUntyped(json));
  if (json && !payload) throw new InputError(`${place}: arguments ${tooManyDigits}`);
  const job = {
    processor,
    ...clientOptions(values, names),
    ...(payload === undefined ? {} : { arguments: asEncoded(payload) }),
    // `jobs get` can print both the arguments and their digest (`argumentsArtifact`). Prefer the arguments, because the
    // user might have edited them.
    ...(payload === undefined && rest.argumentsArtifact ? { argumentsArtifact: rest.argumentsArtifact } : {}),
    ...(paused === undefined ? {} : { paused }),
  };
  return { app, name, job, ...(json && { edit: { json, types } }), isFormat1: dialect === 'format-1', place, notes };
}
