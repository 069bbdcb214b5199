/** The part of `taskctl import crontab` that concerns this machine: its crontabs, the scripts and the worker. */

import { existsSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { shellWord } from '../../../base/shell-word.js';
import type { Job } from '../../../model/job.js';
import { encodingOf } from '../../../text/encoding.js';
import { InputError } from '../../../text/input-error.js';
import { decodeText, inputName, readFileBytes } from '../../../text/text-file.js';
import { definitionOf } from '../apply-jobs.js';
import type { Conversion, Draft } from '../import/draft.js';
import { planConversion } from '../import/plan.js';
import { type Crontab, convertCrontabs, fileWord, hasStem, isInCronD, namePrefix, scriptNameOf } from './conversion.js';
import { defaultWorkerId, localZone, type Machine } from './machine.js';
import { closedFolderTo, type Script, ScriptFolder } from './script-folder.js';

export interface CrontabFlags {
  readonly app?: string;
  readonly zone?: string;
  readonly active?: true;
  readonly replace?: true;
  readonly system?: true;
  readonly user?: string;
  readonly worker?: string;
  readonly scripts?: string;
}

const crontabBytesMax = 256 * 1024;
/**
 * The settings that an import overwrites or removes when it replaces a job. It overwrites those that it derives from
 * the crontab line and the flags. It removes those that would conflict with them, such as a non-cron schedule.
 */
const lineSettings: ReadonlySet<string> = new Set([
  ...['processor', 'arguments', 'argumentsArtifact', 'worker', 'paused', 'cron', 'zone', 'dialect', 'jitterMs'],
  ...['everyMs', 'afterEndMs', 'after', 'afterAny', 'afterWithinMs'],
]);

export class CrontabImport {
  readonly app: string;
  /** The zone of lines without CRON_TZ. */
  readonly zone: string;
  readonly plan: Conversion;
  readonly #warnings: string[];
  readonly #machine: Machine;
  readonly #worker: string;
  readonly #prefixes: readonly string[];
  readonly #folder: ScriptFolder;
  readonly #scripts: ReadonlyMap<Draft, Script>;
  readonly #stems: ReadonlyMap<Draft, string>;
  readonly #replaces: boolean;

  /** Reads and converts the crontabs. Writes nothing. */
  constructor(paths: readonly string[], flags: CrontabFlags, machine: Machine, nowMs: number) {
    if (flags.system && flags.user !== undefined) {
      throw new InputError('with --system, each line names its user: omit --user');
    }
    if (new Set(paths.map((path) => resolve(path))).size < paths.length) {
      throw new InputError('a file is given twice, so its commands would run twice: give it once');
    }
    const crontabs = paths.map((path) => readCrontab(path, flags, machine));
    const { app = 'cron', zone = localZone(), worker = defaultWorkerId(machine) } = flags;
    const host = flags.worker ?? machine.host;
    const folder = resolve(flags.scripts ?? defaultFolder(app, machine));
    this.app = app;
    this.zone = zone;
    this.#machine = machine;
    this.#worker = worker;
    this.#prefixes = crontabs.map((crontab) => namePrefix(crontab, host));
    this.#folder = new ScriptFolder(folder);
    const conversion = convertCrontabs(crontabs, { app, zone, worker, host, folder, machine, nowMs });
    const { drafts, warnings } = planConversion(conversion, flags.active);
    if (drafts.length === 0) throw new InputError('there is no line with a command: check the crontab');
    this.#scripts = conversion.scripts;
    this.#stems = conversion.stems;
    this.#replaces = flags.replace ?? false;
    this.#warnings = [...warnings];
    this.plan = { drafts, warnings: this.#warnings };
    for (const [draft, script] of this.#scripts) {
      if (flags.replace || !this.#folder.hasOther(script)) continue;
      const reason = `${join(folder, script.name)} exists with other content`;
      draft.refusal ??= { reason, remedy: 'give --replace, or another folder with --scripts' };
    }
    const closed = this.#otherUser() === undefined ? undefined : closedFolderTo(folder);
    if (closed !== undefined) {
      this.#warnings.push(
        `${this.#otherUser()} may be unable to enter ${closed}, and then can't run the scripts. Remedy: name another folder with --scripts.`,
      );
    }
  }

  #validScripts(): Script[] {
    return [...this.#scripts].flatMap(([{ refusal }, script]) => (refusal === undefined ? [script] : []));
  }

  /** If any new script runs as a user other than the current one, returns the first such user. */
  #otherUser(): string | undefined {
    return this.#validScripts().find(({ user }) => user !== this.#machine.user)?.user;
  }

  /** Writes the scripts of the jobs that are imported. */
  writeScripts(): void {
    const { isRoot } = this.#machine;
    if (!isRoot && this.#otherUser() !== undefined) {
      throw new InputError(`only root can write scripts for ${this.#otherUser()}: run this command as root`);
    }
    this.#folder.write(this.#validScripts(), isRoot ? 0o755 : 0o700);
  }

  /**
   * Compares the crontab lines with the app's existing jobs. Warns about leftovers: jobs from an earlier import whose
   * names no longer match a line.
   *
   * A line's job name can change when other lines with the same program are added or removed. The line would then run
   * twice, under the old and the new name. Without --replace, this method prevents that by refusing the line. With
   * --replace, it accepts the line, and includes the job with the old name in its result. The caller must pause the
   * returned jobs.
   */
  reconcile(existing: readonly Job[]): Job[] {
    const drafts = new Map(this.plan.drafts.map((draft) => [draft.name, draft]));
    const superseded: Job[] = [];
    const leftovers = existing.filter(
      ({ name }) => !drafts.has(name) && this.#prefixes.some((each) => name.startsWith(each)),
    );
    for (const job of existing) {
      const draft = drafts.get(job.name);
      if (draft !== undefined && job.processor === 'exec') keepSettings(draft, job);
    }
    for (const job of leftovers) {
      const successors = job.paused ? [] : this.#linesOfProgram(job);
      const isSuperseded = this.#replaces && successors.length > 0;
      if (isSuperseded) superseded.push(job);
      else {
        const reason = `the job ${job.name} from an earlier import starts the same program`;
        for (const draft of successors) draft.refusal = { reason, remedy: 'give --replace, which pauses that job' };
      }
      this.#warnOfLeftover(job, isSuperseded);
    }
    return superseded;
  }

  #linesOfProgram({ name }: Job): Draft[] {
    return this.plan.drafts.filter((draft) => draft.refusal === undefined && hasStem(name, this.#stems.get(draft)!));
  }

  #warnOfLeftover({ name, paused }: Job, isSuperseded: boolean): void {
    const start = `${this.app}/${name} is from an earlier import, and no longer matches any crontab line`;
    // The old job's script is still needed if a crontab line calls it, as the lines written by `taskctl export` do.
    const path = join(this.#folder.path, scriptNameOf(name));
    const isCalled = [...this.#scripts.values()].some(({ text }) => text.includes(path));
    const removal = `delete it with "taskctl jobs rm", ${isCalled ? 'but keep its script, because a crontab line still calls it' : 'and delete its script'}`;
    this.#warnings.push(
      isSuperseded
        ? `${start}. It is now paused, because new jobs run the same program. Remedy: copy any settings that you changed in the old job to the new jobs, then ${removal}.`
        : `${start}. ${paused ? 'It is paused' : 'It still fires'}. Remedy: if it should not run, ${removal}.`,
    );
  }

  /**
   * Returns the command that starts a worker for all scripts in the folder, or undefined if there are no scripts.
   *
   * The command lists the user accounts under which the worker may run scripts. That list is read from the scripts, not
   * from the jobs on the server. Otherwise a client could get root into the list by adding a job that runs as root.
   */
  workerCommand(): string | undefined {
    const users = [...new Set([...this.#folder.users, ...this.#validScripts().map(({ user }) => user)])].sort();
    // Put root last, because the first user becomes the default (`--user`) for runs that don't specify one.
    const [first, ...others] = [...users.filter((user) => user !== 'root'), ...users.filter((user) => user === 'root')];
    if (first === undefined) return undefined;
    const flags = [
      ['--app', this.app],
      ['--worker-id', this.#worker],
      ['--allow-exec', this.#folder.path],
      ['--user', first],
      ...others.map((user) => ['--allow-user', user]),
    ];
    return `taskd --role=worker ${flags.flat().map(shellWord).join(' ')}`;
  }
}

/**
 * Copies into the draft all settings of the existing job `before` that are not in `lineSettings`, such as a timeout or
 * a concurrency limit.
 */
function keepSettings({ job }: Draft, before: Job): void {
  const kept = Object.entries(definitionOf(before)).filter(([name]) => !lineSettings.has(name));
  for (const name of Object.keys(job)) if (!lineSettings.has(name)) Reflect.deleteProperty(job, name);
  Object.assign(job, Object.fromEntries(kept));
}

function defaultFolder(app: string, { isRoot, home }: Machine): string {
  if (fileWord(app, app.length) !== app) {
    throw new InputError(`the app ${app} has a name that can't be used for a folder: choose a folder with --scripts`);
  }
  return join(isRoot ? '/var/lib' : join(home, '.local', 'share'), 'taskd-scripts', app);
}

function readCrontab(path: string, { system, user }: CrontabFlags, machine: Machine): Crontab {
  const name = inputName(path);
  if (path !== '-' && existsSync(path) && statSync(path).isDirectory()) {
    throw new InputError(`${path} is a folder: name its files, as in ${join(path, '*')}`);
  }
  const bytes = readFileBytes(path, crontabBytesMax);
  const text = decodeText(bytes, name);
  // Reject a lone carriage return. Decoding turns it into a line break, which would split the command in two.
  if (encodingOf(bytes) === 'utf-8' && bytes.includes('\n') && /\r[^\r\n]/.test(bytes.toString('latin1'))) {
    throw new InputError(`${name} has a carriage return inside a line: write it as $(printf '\\r')`);
  }
  const file = path === '-' ? undefined : statSync(path);
  const crontab = { path: file && path, text };
  if (system) return { ...crontab, owner: undefined, isPublic: file !== undefined && isPublic(path) };
  if (file !== undefined && (resolve(path) === '/etc/crontab' || isInCronD(path))) {
    throw new InputError(`${path} has a column for the user: give --system`);
  }
  // If the crontab might belong to a user other than root, require --user. Otherwise that user's commands could run as
  // root by mistake.
  if (user === undefined && machine.isRoot && (machine.isSudo || (file?.uid ?? 0) !== 0)) {
    throw new InputError(`${name} may belong to a user other than root: specify the user with --user`);
  }
  if (user !== undefined && machine.groupOf(user) === undefined) {
    throw new InputError(`this machine has no user ${user}: correct --user, or create the user`);
  }
  return { ...crontab, owner: user ?? machine.user, isPublic: false };
}

function isPublic(path: string): boolean {
  const file = statSync(path);
  return file.isFile() && (file.mode & 0o004) !== 0 && closedFolderTo(dirname(realpathSync(path))) === undefined;
}
