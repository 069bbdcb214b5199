/** Gets a backup from the broker that serves clients, and stores it in a folder on this host. */
import { crc32 } from '../../../base/crc32.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { lacksRoute } from '../../../base/no-route.js';
import { thrownMessage } from '../../../base/thrown.js';
import type { Connections } from '../../../net/rpc/connections.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { sendBackup } from '../../../net/wire/methods.js';
import { FileError } from '../../../runtime/files.js';
import { type Address, formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { checkArtifacts, checkBackup } from './backup-check.js';
import { BackupFolder } from './backup-folder.js';

const dialMs = 2_000;
/** How long to look for a broker that begins to send. */
const searchMs = 20_000;
const roundMs = 200;
/** Give up if the broker sends nothing for this long. */
const silentMs = 60_000;
/** How many parts the broker may send ahead. */
const credit = 16;
/** After these errors, another broker or a later try may succeed. */
const passing = [
  ErrorCode.NOT_LEADER,
  ErrorCode.NOT_READY,
  ErrorCode.NOT_SENT,
  ErrorCode.DRAINING,
  ErrorCode.CONNECTION_LOST,
] as const;

export interface BackupReport {
  readonly files: number;
  readonly bytes: number;
  readonly warnings: readonly string[];
}

export interface BackupJob {
  readonly runtime: Pick<Runtime, 'clock' | 'files'>;
  readonly connections: Pick<Connections, 'dial'>;
  /** The addresses of all brokers. */
  readonly brokers: readonly Address[];
  /** An absolute path. */
  readonly folder: string;
  readonly stop: AbortSignal;
  /** The content of the file `keys.enc`. Default: the backup has no keys. */
  readonly sealedKeys?: Uint8Array | undefined;
}

/** Resolves when the whole backup is checked and durable. After a failure, removes what it has written. */
export async function downloadBackup(job: BackupJob): Promise<BackupReport> {
  let target: BackupFolder | undefined;
  try {
    target = await BackupFolder.begin(job.runtime.files, job.folder);
    const end = await receiveFromAny(job, target);
    const { files, bytes, meta, warnings } = end;
    if (files !== target.totals.files || bytes !== target.totals.bytes) throw damaged('the list of files');
    const damage = await checkBackup(job.runtime.files, job.folder, end, job.stop)
      .then(() => checkArtifacts(job.runtime.files, job.folder, job.stop))
      .catch((error: unknown) => {
        throw job.stop.aborted ? interrupted() : error;
      });
    await target.finish(Buffer.from(meta), job.sealedKeys);
    return { files, bytes, warnings: [...warnings, ...damage] };
  } catch (error) {
    // If this fails too, the folder stays marked as incomplete.
    await target?.discard().catch(() => {});
    if (error instanceof FileError) {
      const remedy = error.code === 'ENOSPC' ? 'free some space' : 'check the path, its permissions and its disk';
      const text = `the backup could not be written to ${job.folder} (${error.message}): ${remedy}`;
      throw new TaskdError(ErrorCode.STORAGE_FAILED, text, { cause: error });
    }
    if (!isTaskdError(error) || !target?.totals.files) throw error;
    throw new TaskdError(error.code, `no backup was made: ${error.message}`, { cause: error });
  }
}

async function receiveFromAny(job: BackupJob, target: BackupFolder): Promise<taskd.BackupEnd> {
  const { clock } = job.runtime;
  const endMs = clock.monotonicMs() + searchMs;
  for (;;) {
    const reasons: string[] = [];
    const withoutRoute = new Map<string, TaskdError>();
    let leader = job.brokers.length === 1 ? formatAddress(job.brokers[0]!) : undefined;
    for (const address of job.brokers) {
      try {
        return await receive(job, address, target);
      } catch (error) {
        if (target.totals.files > 0 || !isTaskdError(error, ...passing)) throw error;
        if (error.code === ErrorCode.NOT_LEADER) leader = error.hint;
        if (lacksRoute(error)) withoutRoute.set(formatAddress(address), error);
        if (leader !== undefined && withoutRoute.has(leader)) throw withoutRoute.get(leader);
        reasons.push(`${formatAddress(address)}: ${thrownMessage(error)}`);
      }
    }
    if (clock.monotonicMs() >= endMs) {
      const text = `no broker sends a backup (${reasons.join('; ')}): see "taskctl cluster health"`;
      throw new TaskdError(ErrorCode.NOT_READY, text);
    }
    await elapse(clock, roundMs);
  }
}

async function receive(job: BackupJob, address: Address, target: BackupFolder): Promise<taskd.BackupEnd> {
  const { runtime, connections, stop } = job;
  if (stop.aborted) throw interrupted();
  const connection = await connections.dial(address, dialMs);
  const parts: { readonly message: taskd.BackupPart; readonly bytes: Uint8Array }[] = [];
  let failure: Error | undefined;
  let wake = (): void => {};
  const fail = (error: Error): void => {
    failure ??= error;
    wake();
  };
  const onStop = (): void => wake();
  stop.addEventListener('abort', onStop);
  try {
    const stream = connection.open(sendBackup, { withKeys: job.sealedKeys !== undefined }, credit, {
      push: (message, payload) => {
        parts.push({ message, bytes: Buffer.from(payload) });
        wake();
      },
      end: (error) => fail(error ?? damaged('the end of the backup')),
    });
    for (;;) {
      if (stop.aborted) throw interrupted();
      const { message, bytes } = parts.shift() ?? {};
      if (message?.end) return message.end as taskd.BackupEnd;
      if (message !== undefined && bytes !== undefined) {
        if (crc32(bytes) !== message.crc) throw damaged(message.path);
        await target.append(message.path, bytes);
        stream.credit(1);
      } else if (failure !== undefined) throw failure;
      else {
        const text = `the broker at ${formatAddress(address)} has sent nothing for ${silentMs / 1_000} s: try again`;
        const timer = runtime.clock.timer(silentMs, () => fail(new TaskdError(ErrorCode.DEADLINE, text)));
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
        timer.cancel();
      }
    }
  } finally {
    stop.removeEventListener('abort', onStop);
    connection.close();
  }
}

function interrupted(): TaskdError {
  return new TaskdError(ErrorCode.CANCELLED, 'the command was stopped');
}

function damaged(what: string): TaskdError {
  return new TaskdError(ErrorCode.MALFORMED, `${what} was damaged on its way from the broker: try again`);
}
