import { closeSync, openSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { thrownMessage } from '../../../base/thrown.js';
import type { Files } from '../../../runtime/files.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { StoppedFolder } from '../../../storage/log/data-folder.js';
import { type Fault, goodBatches } from '../../../storage/log/examination.js';
import { InputError } from '../../../text/input-error.js';
import type { Output, Sink } from '../../../text/output.js';
import { parsePath } from '../../../text/paths.js';
import { bytesJson } from '../../../text/record-format.js';
import { plainText } from '../../../text/typed-text.js';
import { ExitCode } from '../../exit-codes.js';
import { type ExaminedLog, examineLogs, goodRecords, nameOf, withLockedFolder } from '../offline-logs.js';
import type { RepairFlags } from './log-repair.js';

/** The context passed to a command that needs no server. */
export interface Offline {
  readonly output: Output;
  readonly sink: Sink;
  readonly files: Files;
}

export type WithOffline = (command: (offline: Offline) => Promise<ExitCode>) => Promise<void>;

/** Adds the commands that inspect, export and repair the logs of a stopped taskd. */
export function addLogs(program: Command, withOffline: WithOffline): void {
  const log = program
    .command('log')
    .description('inspect, export and repair the logs in the data folder of a stopped taskd');

  log
    .command('inspect')
    .description('check every batch of every log, without changing anything; exit code 1 if a log is damaged')
    .argument('<folder>', 'the data folder', parsePath)
    .option('--partition <id/n>', 'only this log: topic id and partition, such as 7/0', logName)
    .addHelpText('after', '\nExamples:\n  taskctl log inspect ./taskd-data\n  taskctl log inspect ./taskd-data --json')
    .action((folder: string, flags: { partition?: string }) =>
      withOffline((offline) =>
        withFolder(offline, folder, (path, stopped) => inspect(offline, path, stopped, flags.partition)),
      ),
    );

  log
    .command('export')
    .description('write every readable record as a line of JSON; lost records are reported on a line of their own')
    .argument('<folder>', 'the data folder', parsePath)
    .requiredOption('--partition <id/n>', 'the log: topic id and partition, such as 7/0', logName)
    .option('--out <file>', 'write to this new file instead of standard output', parsePath)
    .option('--raw', 'write whole batches in the binary format of the log; needs --out')
    .addHelpText('after', '\nExample:\n  taskctl log export ./taskd-data --partition 7/0 --out orders.jsonl')
    .action((folder: string, flags: ExportFlags) =>
      withOffline((offline) =>
        withFolder(offline, folder, (path, stopped) => exportLog(offline, path, stopped, flags)),
      ),
    );

  log
    .command('repair')
    .description('bring damaged logs and files back into service, and list what is lost')
    .argument('<folder>', 'the data folder', parsePath)
    .option('--partition <id/n>', 'only this log: topic id and partition, such as 7/0', logName)
    .addOption(new Option('--keep', 'keep all readable records, and accept the loss of the others').conflicts('cut'))
    .addOption(
      new Option(
        '--cut',
        'for one log of your own topics: end it before the first gap and drop all later records; their files are kept under another name',
      ),
    )
    .addHelpText(
      'after',
      '\nWithout --keep and --cut, the command changes nothing. It shows what it would do.\n\nExamples:\n' +
        '  taskctl log repair ./taskd-data\n  taskctl log repair ./taskd-data --keep\n  taskctl log repair ./taskd-data --partition 7/0 --cut',
    )
    .action((folder: string, flags: RepairFlags) =>
      withOffline(async (offline) => (await import('./log-repair.js')).repairFolder(offline, resolve(folder), flags)),
    );
}

interface ExportFlags {
  readonly partition: string;
  readonly out?: string;
  readonly raw?: true;
}

function logName(text: string): string {
  const name = plainText(text);
  if (/^\d{1,10}\/\d{1,5}$/.test(name)) return name;
  throw new InputError('it must be a topic id and a partition, such as 7/0; "taskctl log inspect" lists them.');
}

function withFolder(
  { files }: Offline,
  folder: string,
  use: (path: string, stopped: StoppedFolder) => Promise<ExitCode>,
): Promise<ExitCode> {
  const path = resolve(folder);
  return withLockedFolder(files, path, (stopped) => use(path, stopped));
}

async function one(offline: Offline, folder: string, stopped: StoppedFolder, partition: string): Promise<ExaminedLog> {
  return (await examineLogs(offline.files, folder, stopped, partition))[0]!;
}

async function inspect(
  offline: Offline,
  folder: string,
  stopped: StoppedFolder,
  partition: string | undefined,
): Promise<ExitCode> {
  const { output, sink } = offline;
  const logs = await examineLogs(offline.files, folder, stopped, partition);
  const columns = [
    ['LOG', (log: ExaminedLog) => nameOf(log)],
    ['TOPIC', (log: ExaminedLog) => log.topic],
    ['FROM', (log: ExaminedLog) => log.examination?.state.logStart ?? 0],
    ['TO', (log: ExaminedLog) => log.examination?.end ?? 0],
    ['SEGMENTS', (log: ExaminedLog) => log.examination?.segments.length ?? 0],
    ['RECORDS', (log: ExaminedLog) => recordsOf(log)],
    ['VERDICT', (log: ExaminedLog) => inShort(log)],
  ] as const;
  output.list(logs, columns, asJson, 'no logs');
  const isBad = logs.some((log) => log.verdict === 'damaged' || log.verdict === 'unreadable');
  if (!output.isJson) for (const log of logs) for (const line of details(log, folder)) sink.out(`${line}\n`);
  return isBad ? ExitCode.FAILED : ExitCode.OK;
}

const recordsOf = (log: ExaminedLog): number =>
  (log.examination?.segments ?? []).reduce((sum, segment) => sum + segment.records, 0);

const verdicts: Record<ExaminedLog['verdict'], string> = {
  good: 'good',
  torn: 'good: a crash left an incomplete last write, which taskd discards at its next start',
  gaps: 'good, with gaps that a repair has accepted',
  damaged: 'DAMAGED',
  unreadable: 'UNREADABLE',
};

const inShort = (log: ExaminedLog): string => verdicts[log.verdict];

/** Quotes `word` for a POSIX shell, if needed. */
const shellWord = (word: string): string => (/^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Lines that describe the problems of a log and what to do about them. Empty if the log is good. */
function details(log: ExaminedLog, folder: string): string[] {
  const { examination, verdict, error } = log;
  if (verdict === 'good') return [];
  const lines = ['', `${nameOf(log)} ${log.topic}: ${inShort(log)}`];
  const problem = examination?.problem ?? error;
  if (problem !== '') lines.push(`  ${problem}`);
  for (const fault of examination?.faults ?? []) lines.push(`  ${faultInWords(fault)}`);
  for (const { path, position } of examination?.flips ?? []) {
    lines.push(`  one bit has flipped, which a repair corrects without loss: ${path}, byte ${position}`);
  }
  const torn = examination?.torn;
  if (torn !== undefined) {
    lines.push(
      `  ${torn.bytes} bytes of a write group that was never acknowledged: ${torn.path}, byte ${torn.position}`,
    );
  }
  if (verdict === 'damaged') {
    const command = `${shellWord(folder)} --partition ${nameOf(log)}`;
    lines.push(
      '  What to do: copy the whole folder first. If you have an older, good copy, restore it. Otherwise:',
      `    save what can be read:       taskctl log export ${command} --out ${log.topicId}-${log.partition}.jsonl`,
      `    see what a repair would do:  taskctl log repair ${command}`,
      `    then repair:                 taskctl log repair ${command} --keep`,
      `    or repair all logs at once:  taskctl log repair ${shellWord(folder)} --keep`,
    );
  }
  return lines;
}

function faultInWords({ gap, path, why, isRecorded, isEnd }: Fault): string {
  const count = gap.to - gap.from;
  const where = `${path}, byte ${gap.position}${gap.resume === undefined ? '' : ` to ${gap.resume}`}`;
  const decided = isRecorded ? ', accepted' : '';
  if (isEnd) return `all records from offset ${gap.from} on are gone, at least ${count}: ${where}: ${why}`;
  return `records ${gap.from} to ${gap.to - 1} are gone (${count}${decided}): ${where}: ${why}`;
}

function asJson(log: ExaminedLog): unknown {
  const { topicId, partition, topic, folder, verdict, examination, error } = log;
  const identity = { topicId, partition, topic, folder, verdict };
  if (examination === undefined) return { ...identity, error };
  const { state, end, segments, torn, problem } = examination;
  const gaps = examination.faults.map(({ gap, path, why, isRecorded, isEnd }) => ({
    from: gap.from,
    to: gap.to,
    path,
    fromByte: gap.position,
    toByte: gap.resume ?? null,
    why,
    decided: isRecorded,
    endIsGone: isEnd,
  }));
  const { logStart, recoveryPoint, term } = state;
  return {
    ...identity,
    logStart,
    end,
    recoveryPoint,
    term,
    segments,
    gaps,
    flips: examination.flips,
    torn: torn ?? null,
    error: problem ?? '',
  };
}

async function exportLog(
  offline: Offline,
  folder: string,
  stopped: StoppedFolder,
  { partition, out, raw }: ExportFlags,
): Promise<ExitCode> {
  if (raw && out === undefined) throw new InputError('--raw needs --out: batches are binary');
  const { files, output, sink } = offline;
  const log = await one(offline, folder, stopped, partition);
  const { examination } = log;
  if (examination === undefined) throw new TaskdError(ErrorCode.STORAGE_FAILED, log.error);
  const target = out === undefined ? undefined : openTarget(resolve(out));
  const write = (piece: string | Uint8Array): void => {
    if (target === undefined) sink.out(String(piece));
    else writeFileSync(target, piece); // Unlike writeSync, this continues after a short write.
  };
  let count = 0;
  let skipped = 0;
  try {
    if (raw) {
      for await (const { header, bytes } of goodBatches(files, examination.intactRanges)) {
        write(bytes);
        count += header.recordCount;
      }
    } else {
      const gaps = examination.faults.map((fault) => fault.gap);
      for await (const each of goodRecords(files, examination)) {
        if (each === 'unreadable batch') {
          skipped++;
          continue;
        }
        while (gaps[0] !== undefined && gaps[0].from <= each.record.offset) write(gapLine(gaps.shift()!));
        write(recordLine(each.record, each.timestampMs));
        count++;
      }
      for (const gap of gaps) write(gapLine(gap));
    }
  } finally {
    if (target !== undefined) closeSync(target);
  }
  if (out !== undefined) {
    output.done(`${count} records of ${nameOf(log)} are in ${out}`, { records: count, file: out });
  }
  if (skipped > 0)
    sink.err(`taskctl: ${skipped} batches are intact but do not contain valid records: export them with --raw\n`);
  return ExitCode.OK;
}

function openTarget(path: string): number {
  try {
    return openSync(path, 'wx', 0o600);
  } catch (cause) {
    const why = thrownMessage(cause);
    throw new TaskdError(ErrorCode.INVALID, `${path} can't be created (${why}); name a file that does not exist yet`);
  }
}

const gapLine = ({ from, to }: { from: number; to: number }): string => `${JSON.stringify({ gap: { from, to } })}\n`;

function recordLine(record: StoredRecord, timestampMs: number): string {
  const { offset, key, value, headers, type } = record;
  const named = headers.map((header) => [header.name, bytesJson(header.value)]);
  const fields = { offset, timestampMs, key: bytesJson(key), value: bytesJson(value), headers: named, type };
  return `${JSON.stringify(fields)}\n`;
}
