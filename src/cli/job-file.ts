/**
 * Reads the files of `taskctl jobs put --file`. Settings can be written in short form (`timeout: 10m`) or as
 * `taskctl --json jobs get` prints them (`timeoutMs: 600000`). That command's output is therefore a valid job file.
 */
import { InvalidArgumentError } from 'commander';
import { type JobDefinition, retryDelayMsMax, timeoutMsMax } from '../client/job-definition.js';
import { jsonText, payloadValue } from './json.js';
import { parseCount, parseDigestText, parseDurationTo } from './quantities.js';
import { readTextFile } from './text-file.js';
import { parseChoice, parseCronText, parseSwitch, parseZone } from './typed-text.js';
import { anything, type EntryKind, type ListEntry, one, readYamlList, several } from './yaml-list.js';

export interface JobFileEntry {
  readonly app: string;
  readonly name: string;
  readonly job: JobDefinition;
  /**
   * True if the entry says `dialect: format-1`. This is the cron dialect of jobs that the first release of taskd
   * created. The entry must have the job's current cron expression and zone.
   */
  readonly isFormat1: boolean;
  /** File, line and name, for messages: `jobs.yaml:12, job mail/digest`. */
  readonly place: string;
  /** Notes that tell the user how ambiguous arguments were interpreted. */
  readonly notes: readonly string[];
}

const bytesMax = 4 * 1024 * 1024;
const msMax = 999_999_999;

const name = one((text) => {
  if (text === '') throw new InvalidArgumentError('it is empty: give it a name.');
  return text;
});
const base64 = one((text) => {
  const bytes = Buffer.from(text, 'base64');
  if (bytes.toString('base64') === text) return bytes;
  throw new InvalidArgumentError('it is not base64.');
});

const jobs: EntryKind = {
  noun: 'job',
  required: ['app', 'name', 'processor'],
  named: ['app', 'name'],
  ignored: ['version', 'nextFire', 'fires', 'skipped', 'refusal', 'warning', 'problem'],
  readers: {
    app: name,
    name,
    processor: name,
    cron: one(parseCronText),
    zone: one(parseZone),
    dialect: one(parseChoice(['cron', 'quartz', 'format-1'])),
    arguments: anything,
    argumentsBase64: base64,
    argumentsArtifact: one(parseDigestText),
    attempts: one(parseCount(1, 100)),
    // Accept 0, because `taskctl jobs get` prints 0 if the job has the default.
    attemptsMax: one(parseCount(0, 100)),
    delays: several(parseDurationTo(retryDelayMsMax)),
    delaysMs: several(parseCount(0, msMax)),
    timeout: one(parseDurationTo(timeoutMsMax)),
    timeoutMs: one(parseCount(0, msMax)),
    priority: one(parseCount(0, 9)),
    paused: one(parseSwitch),
  },
};

/** The parsed settings of an entry. */
interface JobSettings {
  readonly app: string;
  readonly name: string;
  readonly processor: string;
  readonly cron?: string;
  readonly zone?: string;
  readonly dialect?: 'cron' | 'quartz' | 'format-1';
  readonly arguments?: unknown;
  readonly argumentsBase64?: Uint8Array;
  readonly argumentsArtifact?: string;
  readonly attempts?: number;
  readonly attemptsMax?: number;
  readonly delays?: readonly number[];
  readonly delaysMs?: readonly number[];
  readonly timeout?: number;
  readonly timeoutMs?: number;
  readonly priority?: number;
  readonly paused?: boolean;
}

/**
 * Reads the jobs in a file, or in standard input if `path` is `-`. If an entry is invalid, throws an
 * `InvalidArgumentError` with the line number.
 */
export function readJobFile(path: string): JobFileEntry[] {
  return parseJobFile(readTextFile(path, bytesMax), path === '-' ? 'standard input' : path);
}

export function parseJobFile(text: string, path: string): JobFileEntry[] {
  if (text.trim() === '') throw new InvalidArgumentError(`${path} is empty: write [] for no jobs`);
  const places = new Map<string, string>();
  return readYamlList(text, path, jobs).map((entry) => {
    const job = entryOf(entry);
    const key = JSON.stringify([job.app, job.name]).normalize('NFC');
    const before = places.get(key);
    if (before !== undefined) {
      throw new InvalidArgumentError(`${entry.place}: the job is listed twice, also at ${before}: remove one`);
    }
    places.set(key, entry.place.split(', ', 1)[0]!);
    return job;
  });
}

function entryOf({ settings, place, notes }: ListEntry): JobFileEntry {
  const { app, name, processor, cron, zone, dialect, priority, paused, ...rest } = settings as unknown as JobSettings;
  for (const [typed, printed] of [
    ['attempts', 'attemptsMax'],
    ['delays', 'delaysMs'],
    ['timeout', 'timeoutMs'],
  ] as const) {
    if (rest[typed] === undefined || rest[printed] === undefined) continue;
    throw new InvalidArgumentError(`${place}: ${typed} and ${printed} mean the same: leave one out`);
  }
  if (
    rest.arguments !== undefined &&
    rest.argumentsBase64 !== undefined &&
    jsonText(rest.arguments) !== jsonText(payloadValue(rest.argumentsBase64))
  ) {
    throw new InvalidArgumentError(`${place}: arguments and argumentsBase64 differ: remove the one you did not edit`);
  }
  const attemptsMax = rest.attempts ?? (rest.attemptsMax || undefined);
  const delaysMs = rest.delays ?? (rest.delaysMs?.length === 0 ? undefined : rest.delaysMs);
  const timeoutMs = rest.timeout ?? (rest.timeoutMs || undefined);
  const payload =
    rest.argumentsBase64 ?? (rest.arguments === undefined ? undefined : Buffer.from(jsonText(rest.arguments)));
  const retry = {
    ...(attemptsMax === undefined ? {} : { attemptsMax }),
    ...(delaysMs === undefined ? {} : { delaysMs }),
  };
  const job = {
    processor,
    ...(cron === undefined ? {} : { cron }),
    ...(zone === undefined ? {} : { zone }),
    ...(dialect === undefined || dialect === 'format-1' ? {} : { dialect }),
    ...(payload === undefined ? {} : { arguments: payload }),
    // `jobs get` prints the arguments and their digest. The arguments win, because they may have been edited.
    ...(payload === undefined && rest.argumentsArtifact ? { argumentsArtifact: rest.argumentsArtifact } : {}),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(priority === undefined ? {} : { priority }),
    ...(paused === undefined ? {} : { paused }),
    ...(Object.keys(retry).length === 0 ? {} : { retry }),
  };
  return { app, name, job, isFormat1: dialect === 'format-1', place, notes };
}
