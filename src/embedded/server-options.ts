/**
 * The options of `startServer`. This file only turns their values into the text of flags. The server's thread reads that
 * with the table of `taskd`, in programs/hosting/settings.ts.
 */

import { invalid } from '../base/errors.js';
import { checkOptions, shown } from '../base/options.js';
import { type Duration, durationInMs } from '../base/time-options.js';

/**
 * The options of `startServer`. Only `data` is required. Most are flags of `taskd standalone`, with the same defaults:
 * `minFree` is `--min-free`. A size is a number of bytes, or a text such as `'2GiB'`. A time is a number of milliseconds,
 * a `Temporal.Duration`, or a text such as `'30d'`.
 */
export interface ServerOptions {
  /**
   * The data folder. It is created if it is missing. A relative path starts at the working directory. Only one server
   * can use a folder at a time. `taskd standalone --data` opens the same folder.
   */
  readonly data: string;
  /** The port on 127.0.0.1 for clients, workers and `taskctl`, whose default is 7400. Default: a free port. */
  readonly port?: number | undefined;
  /** The port on 127.0.0.1 for the console, the HTTP API and `/metrics`. Default: none. */
  readonly adminPort?: number | undefined;
  /**
   * On Linux, the accounts that the server answers besides its own and root: user names or uids, or `'all'`. Default:
   * none.
   */
  readonly localUsers?: string | number | readonly (string | number)[] | undefined;
  /**
   * The previous release: `'0.6.0'`. The server writes only what that release reads, so that you can go back to it.
   * Default: none.
   */
  readonly compatibleWith?: string | undefined;
  /** New runs and records are refused while less disk space is free: a size, or a share such as `'5%'`. */
  readonly minFree?: number | string | undefined;
  /** New runs are refused before the process, with your application, needs more memory than this size. */
  readonly memoryMax?: number | string | undefined;
  /** Whether ended runs are copied to the history. */
  readonly history?: boolean | undefined;
  /** How long ended runs stay in the history. */
  readonly historyTime?: Duration | string | undefined;
  /** The maximum size of each app's history. */
  readonly historySize?: number | string | undefined;
  /** The maximum size of the steps, attempts and large values in each app's history. */
  readonly historyDetailSize?: number | string | undefined;
  /** How long an artifact stays after its last use, if no job or run refers to it. */
  readonly artifactTime?: Duration | string | undefined;
  /** The maximum size of each app's artifacts. A text can name exceptions: `'10GiB,video=500GiB'`. */
  readonly artifactQuota?: number | string | undefined;
  /** Whether a missing topic is created when a client uses it. */
  readonly autoCreate?: boolean | undefined;
  /** The size that each client may send per second. A text can name exceptions: `'10MiB,importer=100MiB'`. */
  readonly produceQuota?: number | string | undefined;
  /** Like `produceQuota`, for reading. */
  readonly fetchQuota?: number | string | undefined;
  /** The size of old data that is read again per second, to detect corruption. 0: none. */
  readonly scrubRate?: number | string | undefined;
  /** The number of shards. The first start on a data folder fixes it. */
  readonly shards?: number | undefined;
  /** Where the server runs, such as a data centre. */
  readonly zone?: string | undefined;
  /** The path of a YAML file that says whom to notify of problems. It is read once, at the start. */
  readonly alarms?: string | undefined;
  /** The path of a YAML file with instances that the name server lists without a registration. */
  readonly staticInstances?: string | undefined;
  /** The paths, without commas, of modules that add strategies for choosing a run's worker. They run on the server's thread. */
  readonly plugin?: string | readonly string[] | undefined;
  /** The address of the console, for the links in alarms. */
  readonly publicUrl?: string | undefined;
  /** What the server writes to standard error. Default: `'warn'`. */
  readonly logLevel?: 'warn' | 'error' | 'silent' | undefined;
}

interface Kind {
  /** Completes "give …". */
  readonly wanted: string;
  /** Returns undefined for a value of another kind. */
  textOf(value: unknown): string | undefined;
}

const text: Kind = { wanted: 'a string', textOf: (value) => (typeof value === 'string' ? value : undefined) };
const amount = (unit: string, wanted: string): Kind => ({
  wanted,
  textOf: (value) => (Number.isSafeInteger(value) ? `${value}${unit}` : text.textOf(value)),
});
const size = amount('B', "a whole number of bytes, or a text such as '2GiB'");
const time = amount('ms', "a whole number of milliseconds, or a text such as '30d'");
const onOrOff: Kind = {
  wanted: 'true or false',
  textOf: (value) => (typeof value === 'boolean' ? (value ? 'on' : 'off') : text.textOf(value)),
};

const kinds: Record<Exclude<keyof ServerOptions, 'data' | 'port' | 'adminPort'>, Kind> = {
  localUsers: {
    wanted: "a user name or uid, a list of them, or 'all'",
    textOf: (value) => {
      const users = [value].flat();
      // Root is always admitted, so it can stand for an empty list.
      if (users.length === 0) return '0';
      return users.every((user) => typeof user === 'string' || Number.isInteger(user)) ? users.join() : undefined;
    },
  },
  compatibleWith: { ...text, textOf: String },
  minFree: { ...size, wanted: `${size.wanted} or '5%'` },
  memoryMax: size,
  history: onOrOff,
  historyTime: time,
  historySize: size,
  historyDetailSize: size,
  artifactTime: time,
  artifactQuota: size,
  autoCreate: onOrOff,
  produceQuota: size,
  fetchQuota: size,
  scrubRate: size,
  shards: amount('', 'a whole number'),
  zone: text,
  alarms: text,
  staticInstances: text,
  plugin: {
    wanted: 'a path, or a list of one or more paths',
    textOf: (value) =>
      Array.isArray(value) && value.every(text.textOf) ? value.join() || undefined : text.textOf(value),
  },
  publicUrl: text,
  logLevel: {
    wanted: "'warn', 'error' or 'silent'",
    textOf: (value) => ['warn', 'error', 'silent'].find((level) => level === value),
  },
};

/** The settings of `taskd standalone` that need a process of their own: an embedded server stays on loopback. */
const standaloneOnly = [
  ...['listen', 'advertise', 'adminListen', 'adminNames', 'security', 'printTokens', 'tlsCert', 'tlsKey', 'signIn'],
  ...['log', 'keys', 'artifactBucket', 'nodeId', 'zeroCopy', 'logFormat'],
];

const each = <T>(names: readonly string[], value: T): Record<string, T> =>
  Object.fromEntries(names.map((name) => [name, value]));

/** Returns `ThreadSettings.flags`. Throws INVALID for an unknown option, or a value of the wrong type. */
export function flagsOf(options: ServerOptions): Record<string, string> {
  const names = each(['data', 'port', 'adminPort', ...Object.keys(kinds)], true as const);
  const remedies = each(standaloneOnly, 'for this setting, run "taskd standalone", which opens the same data folder');
  checkOptions(options, 'the argument of startServer', names, remedies);
  const flags: Record<string, string> = {};
  for (const [name, kind] of Object.entries(kinds)) {
    const value = options[name as keyof typeof kinds];
    if (value === undefined) continue;
    const flag = kind.textOf(kind === time ? durationInMs(value, name) : value);
    if (flag === undefined) throw invalid(`${name} is ${shown(value)}: give ${kind.wanted}`);
    flags[name] = flag;
  }
  return flags;
}
