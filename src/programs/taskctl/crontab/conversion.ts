/** Converts crontabs. Each line that has a command becomes a job, plus a script that the job runs. */
import { createHash } from 'node:crypto';
import { basename, dirname, join, resolve } from 'node:path';
import { shellWord } from '../../../base/shell-word.js';
import { planCron } from '../../../timer/cron-plan.js';
import { readZone } from '../../../timer/zone-names.js';
import { type Conversion, Draft } from '../import/draft.js';
import { crontabDifferences } from '../import/general-differences.js';
import { Refusal } from '../import/row.js';
import { type Entry, type Line, linesOf, readEntry, variablesLengthMax, variablesMax, WrongLine } from './entries.js';
import type { Machine } from './machine.js';
import { differsAtClockChanges, translateSchedule, withListedTimes } from './schedule.js';
import { scriptFor } from './script.js';
import type { Script } from './script-folder.js';
import { programOf } from './shell-text.js';

export interface Crontab {
  /** Undefined for standard input. */
  readonly path: string | undefined;
  readonly text: string;
  /** All commands of the crontab run as this user. Undefined for a system crontab, where each line names its user. */
  readonly owner: string | undefined;
  /**
   * True if all users can read the crontab. The scripts generated from it are then allowed to be world-readable too.
   */
  readonly isPublic: boolean;
}

export interface CrontabOptions {
  readonly app: string;
  readonly zone: string;
  readonly worker: string;
  /** The prefix of the job names. It distinguishes the jobs of different machines. */
  readonly host: string;
  /** The absolute path of the scripts' folder. */
  readonly folder: string;
  readonly machine: Machine;
  readonly nowMs: number;
}

export interface CrontabConversion extends Conversion {
  readonly scripts: ReadonlyMap<Draft, Script>;
  /** Each job's *stem*: its name without the suffix that `nameJobs` adds if several lines start the same program. */
  readonly stems: ReadonlyMap<Draft, string>;
}

/** A crontab line during conversion. `entry` is missing if the line can't be parsed. */
interface Item {
  readonly crontab: Crontab;
  readonly line: Line;
  readonly draft: Draft;
  entry?: Entry;
}

/**
 * The policy of imported jobs. As in cron, runs can overlap, and fires that were missed during downtime are skipped.
 *
 * Unlike cron, taskd queues runs while the worker is offline, and they all start together when the worker reconnects.
 * The small `queueMax` limits that burst.
 */
export const importedPolicy = { overlap: 'allow', queueMax: 3, missed: 'skip', missedWithinMs: 300_000 } as const;
const randomDelayMinutesMax = 1_440;

export function convertCrontabs(crontabs: readonly Crontab[], options: CrontabOptions): CrontabConversion {
  const items: Item[] = crontabs.flatMap((crontab) =>
    linesOf(crontab.text).map((line) => {
      const draft = new Draft(`${fileOf(crontab)}, line ${line.number}`, options.app, '');
      return { crontab, line, draft };
    }),
  );
  const wrong = new Set<Crontab>();
  const attempt = ({ draft, crontab }: Item, step: () => void): void =>
    void draft.attempt(() => {
      try {
        step();
      } catch (error) {
        if (error instanceof WrongLine) wrong.add(crontab);
        throw error;
      }
    });
  for (const item of items) {
    attempt(item, () => {
      item.entry = readEntry(item.line.text, item.crontab.owner === undefined);
    });
  }
  const stems = nameJobs(items, options);
  const scripts = new Map<Draft, Script>();
  for (const item of items) {
    attempt(item, () => {
      setSchedule(item, options);
      scripts.set(item.draft, setCommand(item, options));
      item.draft.generalDifferences = crontabDifferences(item.draft);
    });
  }
  const warnings = crontabs.flatMap((crontab) => warningsFor(crontab, wrong.has(crontab)));
  return { drafts: items.map(({ draft }) => draft), warnings, scripts, stems };
}

function fileOf({ path }: Crontab): string {
  return path ?? 'standard input';
}

/** Converts `text` to a word for a file name, using only characters that need no quotes in a shell or a crontab. */
export function fileWord(text: string, lengthMax: number): string {
  return text
    .replace(/[^\w.-]+/g, '-')
    .slice(0, lengthMax)
    .replace(/^[.-]+|[.-]+$/g, '');
}

/** The start of the names of a crontab's jobs: `HOST/FILE/` or `HOST/user-NAME/`. */
export function namePrefix({ path, owner }: Crontab, host: string): string {
  const label = owner === undefined ? basename(path ?? 'system') : `user-${owner}`;
  return `${host}/${fileWord(label.replaceAll('.', '-'), 37) || 'system'}/`;
}

/**
 * Names each job after the program that its line starts. If several lines start the same program, each name gets a hash
 * of the line's schedule as a suffix. Unlike a counter, the hash doesn't depend on the order of the lines. A counter is
 * added only if the hashes are equal too. The command is not hashed, because it might contain a password.
 *
 * Returns the stems: the names without these suffixes.
 */
function nameJobs(items: readonly Item[], { host }: CrontabOptions): Map<Draft, string> {
  const counts = new Map<string, number>();
  const count = (name: string): number => counts.set(name, (counts.get(name) ?? 0) + 1).get(name)!;
  for (const { crontab, draft, entry } of items) {
    draft.name = namePrefix(crontab, host) + (fileWord(programOf(entry?.command ?? ''), 32) || 'line');
    count(draft.name);
  }
  const stems = new Map(items.map(({ draft }) => [draft, draft.name]));
  for (const { draft, entry } of items) {
    if (entry === undefined || counts.get(draft.name) === 1) continue;
    const name = `${draft.name}-${createHash('sha256').update(entry.schedule).digest('hex').slice(0, 4)}`;
    const number = count(name);
    draft.name = number === 1 ? name : `${name}-${number}`;
  }
  return stems;
}

/** True if `name` is `stem`, with or without a suffix from `nameJobs`. */
export function hasStem(name: string, stem: string): boolean {
  return name.startsWith(stem) && /^(?:-[\da-f]{4}(?:-\d+)?)?$/.test(name.slice(stem.length));
}

export function scriptNameOf(jobName: string): string {
  return jobName.split('/').slice(-2).join('.');
}

function setSchedule({ draft, entry, line }: Item, options: CrontabOptions): void {
  const translation = translateSchedule(entry!.schedule, draft.name);
  draft.differences.push(...translation.differences);
  const ownZone = line.variables.get('CRON_TZ') || undefined;
  const zone = ownZone === undefined ? options.zone : readZone(ownZone).name;
  if (zone !== options.zone) {
    draft.differs(
      `its zone is ${zone}, from CRON_TZ; cronie obeys this variable, but Debian's cron ignores it`,
      `if cron has been running the line in ${options.zone}, remove CRON_TZ and import again`,
    );
  }
  let { cron } = translation;
  // Called only for validation. It throws for a date that doesn't exist, such as 30 February.
  planCron(cron, zone, 'cron');
  if (differsAtClockChanges(cron, zone, options.nowMs)) {
    const listed = withListedTimes(cron);
    if (listed !== undefined) cron = listed;
    else {
      draft.differs(
        "when the clocks change, the job doesn't fire in a skipped hour and fires twice in a repeated hour, unlike Debian's cron",
        'split it into lines with fewer times',
      );
    }
  }
  Object.assign(draft.job, { cron, zone }, importedPolicy);
  const delay = Number.parseInt(line.variables.get('RANDOM_DELAY') ?? '', 10);
  if (delay > 0 && delay <= randomDelayMinutesMax) {
    draft.job.jitterMs = delay * 60_000;
    draft.differs(
      `RANDOM_DELAY delays each fire by up to ${delay} min; cronie uses the same delay until it restarts, and Debian's cron ignores the variable`,
      'for exact times, remove RANDOM_DELAY and import again',
    );
  }
}

function setCommand({ crontab, draft, entry, line }: Item, options: CrontabOptions): Script {
  const { machine, folder, worker } = options;
  const user = entry!.user ?? crontab.owner!;
  if (entry!.user === undefined && /^(?:root|www-data|nobody)[ \t]/.test(entry!.command)) {
    throw new Refusal('its command begins with the name of a user', 'give --system for a crontab with a user column');
  }
  const group = machine.groupOf(user);
  if (group === undefined) {
    throw new Refusal(`this machine has no user ${user}`, "create the user, or omit --system for a user's crontab");
  }
  if (line.variables.size > variablesMax || [...line.variables].join().length > variablesLengthMax) {
    throw new Refusal(
      `it has more than ${variablesMax} variables, or they have more than ${variablesLengthMax} characters`,
      'move them into a file that the command reads',
    );
  }
  const name = scriptNameOf(draft.name);
  const path = join(folder, name);
  Object.assign(draft.job, { processor: 'exec', arguments: { command: path, user }, worker });
  draft.setAbout('description', line.comment);
  draft.setAbout('owner', line.variables.get('MAILTO') || user);
  const { text, waits } = scriptFor(entry!, user, line.variables);
  if (waits) {
    draft.differs(
      "its & starts a background process: taskd waits for that process, but ignores the process's exit code",
      'remove the &, and write >FILE 2>&1 instead of &>FILE; start a daemon with systemd',
    );
  }
  if (entry!.hasDoubleBackslash) {
    draft.differs(
      "its \\\\ becomes one backslash, as in Debian's cron; cronie keeps both",
      `if the crontab comes from cronie, correct ${path}`,
    );
  }
  if (isIgnoredByName(crontab)) draft.hold("Debian's cron ignores a file with this name", 'check that it should run');
  const script = { name, text, user };
  if (user === machine.user) return { ...script, mode: 0o700 };
  if (crontab.isPublic) return { ...script, mode: 0o755 };
  if (group.name === user) return { ...script, mode: 0o750, groupId: group.id };
  draft.hold(
    `${user} cannot read its script: the script may contain secrets, so it is not world-readable, and ${user} has no private group`,
    `run setfacl -m u:${user}:rx ${shellWord(path)}`,
  );
  return { ...script, mode: 0o700 };
}

export function isInCronD(path: string): boolean {
  return basename(dirname(resolve(path))) === 'cron.d';
}

/**
 * True if Debian's cron skips this file in cron.d because of its name, such as `backup~` or `backup.dpkg-old`. Editors
 * and package managers leave such files behind.
 */
function isIgnoredByName({ path }: Crontab): boolean {
  return path !== undefined && isInCronD(path) && !/^[\w-]+$/.test(basename(path));
}

function warningsFor(crontab: Crontab, hasWrongLine: boolean): string[] {
  const file = fileOf(crontab);
  const lines = linesOf(crontab.text);
  if (lines.length === 0) return [`${file} has no line with a command`];
  const warnings: string[] = [];
  if (lines.some(({ variables }) => variables.get('MAILTO'))) {
    warnings.push(
      `${file} sets MAILTO, but taskd keeps the output in the run's log, and doesn't mail it. Remedy: to get an email when a run fails, see docs/operate/alarms.md.`,
    );
  }
  if (hasWrongLine || !/\n[ \t]*(?:#.*)?$/.test(crontab.text)) {
    const fault = hasWrongLine ? 'an invalid line' : 'no line break at its end';
    warnings.push(
      `${file} has ${fault}, and Debian's cron ignores all lines of such a file. Remedy: check that its jobs should run.`,
    );
  }
  return warnings;
}
