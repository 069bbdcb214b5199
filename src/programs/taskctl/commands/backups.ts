import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import type { KeySources } from '../../../admin/operations/backup/key-sources.js';
import { invalid } from '../../../base/errors.js';
import type { Environment } from '../../../runtime/process.js';
import {
  canonicalPassphrase,
  givenPassphrase,
  passphraseFileVariable,
  passphraseVariable,
} from '../../../server/security/passphrase.js';
import { sealKeys } from '../../../server/security/sealed-keys.js';
import { InputError } from '../../../text/input-error.js';
import { parseNewFolder, parsePath } from '../../../text/paths.js';
import { counted } from '../../../text/quantities.js';
import { ExitCode } from '../../exit-codes.js';
import { checkBackupPlace } from '../backup/backup-place.js';
import { localKeys } from '../backup/local-keys.js';
import { type RestoredKeys, restore } from '../backup/restore.js';
import { localDataFolder } from '../local-admin.js';
import type { WithOffline } from './logs.js';
import type { WithNameServers } from './registry-session.js';

/** Where a passphrase can come from, besides a file. */
export interface SecretSources {
  readonly environment: Environment;
  /** Asks the user for a secret. Undefined if the input is not a terminal. */
  readonly askSecret?: ((question: string) => Promise<string>) | undefined;
}

interface BackupFlags {
  readonly passphraseFile?: string;
  readonly askPassphrase?: true;
}

interface RestoreFlags {
  readonly passphraseFile?: string;
  readonly replace?: true;
  readonly inPlace?: true;
  readonly withoutKeys?: true;
  readonly keysOnly?: true;
  readonly allowDamage?: true;
}

/** A shorter passphrase gets a warning. */
const strongLengthMin = 12;
const variables = `env: ${passphraseFileVariable}, or the passphrase itself in ${passphraseVariable}`;

const backupExamples = `
The keys are read from a server's data folder. So with a passphrase, run this on that server's host, as root or as the
user of taskd.

Examples:
  taskctl cluster backup /backups/taskd-2027-01-31
  taskctl cluster backup /backups/taskd-2027-01-31 --passphrase-file /etc/taskd/passphrase`;

const restoreExamples = `
Stop all servers first. Run this on the host of one broker. At a terminal, it asks for the passphrase if it needs one.

Examples:
  taskctl cluster restore /backups/taskd-2027-01-31 /var/lib/taskd --passphrase-file /etc/taskd/passphrase
  taskctl cluster restore /backups/taskd-2027-01-31 /var/lib/taskd --replace
  taskctl cluster restore --in-place /var/lib/taskd`;

/** Adds `taskctl cluster backup`. */
export function addBackup(cluster: Command, withNameServers: WithNameServers, secrets: SecretSources): void {
  cluster
    .command('backup')
    .description('store a consistent copy of all data in a folder on this host, while the servers keep running')
    .argument('<folder>', 'a new or empty folder', parseNewFolder)
    .option(
      '--passphrase-file <file>',
      `include the keys and tokens, encrypted with the passphrase in this file (${variables})`,
      parsePath,
    )
    .addOption(
      new Option('--ask-passphrase', 'include the keys and tokens, and ask for the passphrase').conflicts(
        'passphraseFile',
      ),
    )
    .addHelpText('after', backupExamples)
    .action((path: string, flags: BackupFlags) =>
      withNameServers(async ({ names, output, onStop }) => {
        const folder = resolve(path);
        const misplaced = checkBackupPlace(folder, localDataFolder(secrets.environment));
        if (misplaced !== undefined) output.note(misplaced);
        const passphrase = await newPassphrase(flags, secrets);
        const seal = async (sources: KeySources): Promise<Uint8Array> => {
          const keys = await localKeys(sources, localDataFolder(secrets.environment));
          if (passphrase!.length < strongLengthMin) {
            output.note(`WARNING: the passphrase is easy to guess: use at least ${strongLengthMin} characters`);
          }
          return sealKeys(keys, passphrase!);
        };
        const stop = new AbortController();
        onStop(() => stop.abort());
        const report = await names.backup(folder, stop.signal, passphrase === undefined ? undefined : seal);
        const { files, bytes, keys } = report;
        const warnings = keys === 'missing' ? [...report.warnings, keysMissing] : report.warnings;
        for (const warning of warnings) output.note(warning);
        const remark = { included: ', with the keys and tokens', missing: ', without the keys and tokens', none: '' };
        const fields = { folder, files, bytes, keys, warnings };
        output.done(`the backup in ${folder} is complete: ${sizeOf(report)}${remark[keys]}`, fields);
        return undefined;
      }),
    );
}

const keysMissing =
  'WARNING: the backup lacks the keys and tokens, so no connection string works after a restore on a new disk: ' +
  `to include them, run this on a server's host with --passphrase-file FILE, --ask-passphrase or ${passphraseVariable}`;

async function newPassphrase(
  flags: BackupFlags,
  { environment, askSecret }: SecretSources,
): Promise<string | undefined> {
  if (!flags.askPassphrase) return givenPassphrase(environment, flags.passphraseFile);
  if (askSecret === undefined) throw new InputError('--ask-passphrase needs a terminal: use --passphrase-file');
  const passphrase = canonicalPassphrase(await askSecret('Passphrase for the keys: '), 'the answer');
  if (passphrase === canonicalPassphrase(await askSecret('The same again: '), 'the answer')) return passphrase;
  throw invalid('the two passphrases differ: try again');
}

/** Adds `taskctl cluster restore`. */
export function addRestore(cluster: Command, withOffline: WithOffline, secrets: SecretSources, nowMs: number): void {
  const only = (flag: string, help: string, ...others: string[]): Option => new Option(flag, help).conflicts(others);
  cluster
    .command('restore')
    .description("make a broker's data folder from a backup, or from a copy of a data folder; needs no server")
    .argument('<backup>', 'the folder of a backup, or a copy of a data folder', parsePath)
    .argument('[data-folder]', 'the folder that the broker uses as --data', parseNewFolder)
    .option('--passphrase-file <file>', `the file with the passphrase of the backup's keys (${variables})`, parsePath)
    .option('--replace', 'if the data folder has data, move that into a subfolder')
    .addOption(
      only('--in-place', 'copy nothing: the one folder is a copy that was put back, such as a snapshot', 'replace'),
    )
    .addOption(only('--without-keys', 'restore only the data', 'keysOnly', 'passphraseFile'))
    .addOption(only('--keys-only', 'restore only the keys, for a name server without a broker', 'replace', 'inPlace'))
    .option('--allow-damage', 'also restore a damaged backup, so that it can be repaired')
    .addHelpText('after', restoreExamples)
    .action((from: string, to: string | undefined, flags: RestoreFlags) =>
      withOffline(async ({ output, files }) => {
        if (flags.inPlace && to !== undefined) throw new InputError('--in-place takes one folder: leave one out');
        if (!flags.inPlace && to === undefined) {
          throw new InputError('the data folder is missing: give it after the backup, or use --in-place');
        }
        const { environment, askSecret } = secrets;
        const report = await restore(files, {
          source: resolve(from),
          target: to && resolve(to),
          parts: flags.keysOnly ? 'keys' : flags.withoutKeys ? 'data' : 'all',
          mayReplace: flags.replace === true,
          mayBeDamaged: flags.allowDamage === true,
          nowMs,
          passphrase: async () =>
            (await givenPassphrase(environment, flags.passphraseFile)) ??
            (askSecret && canonicalPassphrase(await askSecret('Passphrase of the backup: '), 'the answer')),
        });
        const folder = resolve(to ?? from);
        const { keys, aside, warnings } = report;
        const steps = [
          ...(flags.keysOnly ? [] : [emptyOthers]),
          // The keys in a snapshot are as old as its data.
          ...keySteps(flags.inPlace && keys === 'kept' ? 'restored' : keys, resolve(from)),
          `start taskd with --data ${folder}, at the address in the connection strings, and run "taskctl cluster health"`,
          ...(flags.keysOnly ? [] : ['if you have erased runs since the backup, erase them again']),
          ...(aside === undefined ? [] : [`delete the old data in ${aside} when you are sure that you don't need it`]),
        ];
        for (const warning of warnings) output.note(warning);
        const what = flags.keysOnly ? 'the keys and tokens' : sizeOf(report) + keyRemarks[keys];
        output.done(`${folder} is restored: ${what}`, { folder, ...report, aside: aside ?? null, steps });
        if (!output.isJson) for (const step of steps) output.text(`to do: ${step}`);
        return ExitCode.OK;
      }),
    );
}

const emptyOthers = 'if there are other brokers, stop them and empty their data folders, but keep each "security"';

const keyRemarks: Readonly<Record<RestoredKeys, string>> = {
  restored: ', with the keys and tokens',
  kept: '; it keeps its keys and tokens',
  elsewhere: '',
  none: '; it has no keys',
};

function keySteps(keys: RestoredKeys, source: string): string[] {
  const steps: Record<RestoredKeys, string[]> = {
    restored: ['tokens that were revoked after the backup are valid again: revoke them once taskd runs'],
    kept: [],
    elsewhere: [
      'the keys belong to the name server that created the cluster: if it has lost them, ' +
        `run "taskctl cluster restore --keys-only ${source} ITS_DATA_FOLDER"`,
    ],
    none: [
      'if the cluster has tokens, put a copy of "security" into the folder, or set TASKD_JOIN if another server has ' +
        'the keys. Otherwise taskd creates new keys, and all connection strings change',
    ],
  };
  return steps[keys];
}

function sizeOf({ files, bytes }: { readonly files: number; readonly bytes: number }): string {
  return `${counted(files, 'file')}, ${(bytes / 1024 ** 2).toFixed(1)} MiB`;
}
