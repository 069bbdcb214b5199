import { Argument, type Command } from 'commander';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { recordBytesMax } from '../../../base/limits.js';
import type { OutgoingRecord } from '../../../client/topics/outgoing-record.js';
import type { Delivered } from '../../../link/producer/producer.js';
import { InputError } from '../../../text/input-error.js';
import { parseInstant } from '../../../text/instants.js';
import { parsePath } from '../../../text/paths.js';
import { parseCount, parsePeriod } from '../../../text/quantities.js';
import { shownInstant } from '../../../text/shown-instants.js';
import { readUnlessLarger } from '../../../text/text-file.js';
import { fileResidue, undamaged } from '../../../text/typed-text.js';
import { gathering } from '../../flag-rules.js';
import type { CommandContext, WithSession } from './session.js';

interface ProduceFlags {
  readonly key?: string;
  readonly header?: Record<string, string>;
  readonly file?: string;
  readonly partition?: number;
  readonly delay?: number;
  readonly at?: number;
}

/** What was stored in one partition. */
interface Share {
  readonly partition: number;
  records: number;
  firstOffset: number;
  lastOffset: number;
}

/** Adds the `produce` command. `lines` returns the lines of standard input. */
export function addProduce(
  program: Command,
  withSession: WithSession,
  lines: () => AsyncIterable<string | Uint8Array>,
): void {
  program
    .command('produce')
    .argument('<topic>', 'the topic that stores the records')
    .addArgument(
      new Argument('[value]', 'the value of one record; "-" or none reads the lines of standard input').argParser(
        undamaged,
      ),
    )
    .description('store records: one value, one file, or each line of standard input, byte for byte')
    .option('--key <text>', 'records with the same key go to the same partition and keep their order', undamaged)
    .option('--header <name=value>', 'a header; may be repeated', gathering(parseHeader))
    .option('--file <path>', 'store the bytes of this file as one record; "-" reads standard input', parsePath)
    .option('--partition <n>', 'store in this partition, even if the key belongs to another one', parseCount(0, 1_023))
    .option('--delay <duration>', 'deliver to consumers after this time, such as 90s or 30d', parsePeriod)
    .option(
      '--at <instant>',
      'deliver to consumers at this time, such as 2030-01-31T08:00:00Z; without Z or an offset it is local time',
      parseInstant,
    )
    .addHelpText(
      'after',
      `
Examples:
  taskctl produce orders '{"id":1}' --key customer-7 --header kind=order
  taskctl produce orders --file picture.png --delay 10m
  cat lines.txt | taskctl produce orders

A byte-order mark before the first line is not stored. Lines in UTF-16 with such a mark are stored as UTF-8.`,
    )
    .action((topic: string, value: string | undefined, flags: ProduceFlags, command: Command) => {
      if (value !== undefined && flags.file !== undefined) command.error('error: give a value or --file, not both');
      if (flags.delay !== undefined && flags.at !== undefined) command.error('error: give --delay or --at, not both');
      const typed = value === '-' ? undefined : value;
      const one = flags.file === undefined ? typed : readUnlessLarger(flags.file, recordBytesMax);
      return withSession(async (session) => {
        if (flags.file !== undefined && one === undefined) {
          const limit = `--file has over ${recordBytesMax} bytes, which is the limit of a record`;
          throw new TaskdError(ErrorCode.TOO_LARGE, `${limit}: split it, or store it as an artifact`);
        }
        const residue = fileResidue(flags.key ?? '');
        if (residue !== '') session.output.note(`WARNING: --key ${residue}`);
        if (flags.at !== undefined)
          session.output.understood(`will be delivered at ${shownInstant(flags.at, session.nowMs)}`);
        if (one === undefined) await produceLines(session, topic, flags, lines());
        else await produceOne(session, topic, recordOf(flags, one));
        return undefined;
      });
    });
}

function recordOf({ key, header, partition, delay, at }: ProduceFlags, value: string | Uint8Array): OutgoingRecord {
  return {
    value,
    ...(key === undefined ? {} : { key }),
    ...(header === undefined ? {} : { headers: header }),
    ...(partition === undefined ? {} : { partition }),
    ...(delay === undefined ? {} : { delayMs: delay }),
    ...(at === undefined ? {} : { deliverAtMs: at }),
  };
}

async function produceOne(
  { client, output, nowMs }: CommandContext,
  topic: string,
  record: OutgoingRecord,
): Promise<void> {
  const { partition, offset, appendTimestampMs, delayedId } = await client.producer().send(topic, record);
  if (delayedId !== undefined) {
    const isDue = record.deliverAtMs !== undefined && Number(record.deliverAtMs) <= nowMs;
    const sentence = isDue
      ? 'already due: delivered immediately'
      : `scheduled for delivery; to cancel it: taskctl delayed cancel ${delayedId}`;
    output.done(sentence, { topic, partition, delayedId, appendTimestampMs });
    return;
  }
  const sentence = `stored in ${topic}, partition ${partition}, offset ${offset}`;
  output.done(sentence, { topic, partition, offset, appendTimestampMs });
}

/** Stores each line as a record. Stops at the first error. The error message then says how many records were stored. */
async function produceLines(
  { client, output }: CommandContext,
  topic: string,
  flags: ProduceFlags,
  lines: AsyncIterable<string | Uint8Array>,
): Promise<void> {
  const producer = client.producer();
  const shares = new Map<number, Share>();
  let records = 0;
  let failure: unknown;
  const stored = ({ partition, offset, delayedId }: Delivered): void => {
    records++;
    if (delayedId !== undefined) return;
    const share = shares.get(partition) ?? { partition, records: 0, firstOffset: offset, lastOffset: offset };
    share.records++;
    share.firstOffset = Math.min(share.firstOffset, offset);
    share.lastOffset = Math.max(share.lastOffset, offset);
    shares.set(partition, share);
  };
  const failed = (error: unknown): void => {
    failure ??= error;
  };
  for await (const line of lines) {
    await producer.room();
    if (failure !== undefined) break;
    producer.send(topic, recordOf(flags, line)).then(stored, failed);
  }
  await producer.flush();
  if (failure instanceof Error && records > 0) {
    failure.message = `stopped after storing ${records} ${records === 1 ? 'record' : 'records'}: ${failure.message}`;
  }
  if (failure !== undefined) throw failure;
  const partitions = [...shares.values()].sort((a, b) => a.partition - b.partition);
  output.done(`${records} ${records === 1 ? 'record' : 'records'} stored in ${topic}`, { topic, records, partitions });
}

function parseHeader(text: string, before: Record<string, string> = {}): Record<string, string> {
  const at = undamaged(text).indexOf('=');
  if (at < 1) throw new InputError('a header must be name=value.');
  const [name, value] = [text.slice(0, at), text.slice(at + 1)];
  if (Object.hasOwn(before, name) && before[name] !== value) {
    throw new InputError(`the header ${name} is given twice: a record can have only one header of each name.`);
  }
  return { ...before, [name]: value };
}
