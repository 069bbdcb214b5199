import { hostname } from 'node:os';
import { NameServerClient } from '../../admin/operations/name-servers.js';
import { newPatience, type Patience } from '../../admin/operations/patience.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { silentLogger } from '../../base/logger.js';
import { withoutTokens } from '../../base/secrets.js';
import { thrownMessage } from '../../base/thrown.js';
import { TaskdClient } from '../../client/client.js';
import { type ClientNetwork, connect } from '../../client/client-network.js';
import { type ClusterEntry, formatConnectionString } from '../../discovery/connection-string.js';
import { isSlowAnswer } from '../../net/rpc/interruptions.js';
import { formatAddress } from '../../runtime/net.js';
import { nodeRuntime } from '../../runtime/node/node-runtime.js';
import { Output, type Sink } from '../../text/output.js';
import { ExitCode } from '../exit-codes.js';
import { control } from './control.js';
import { linesOf } from './lines.js';
import { LocalAdmin, localDataFolder } from './local-admin.js';
import { ask, askSecret } from './prompts.js';

/** Runs the program `taskctl`. `argv` excludes the paths of node and the script. */
export async function main(argv: readonly string[]): Promise<void> {
  // Exit normally on a broken pipe, as in `taskctl … | head`. Report other errors, such as a full disk.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE') process.exit(ExitCode.OK);
    process.stderr.write(`taskctl: the output can't be written: ${error.message}\n`);
    process.exit(ExitCode.FAILED);
  });
  process.stderr.on('error', () => {});
  const sink: Sink = {
    out: (text) => void process.stdout.write(text),
    room: () =>
      process.stdout.writableNeedDrain ? new Promise((resolve) => process.stdout.once('drain', resolve)) : undefined,
    // Redact tokens, because errors quote user input, which may include a misplaced connection string.
    err: (text) => void process.stderr.write(withoutTokens(text)),
  };
  const { clock, files } = nodeRuntime(silentLogger);
  const admin = new LocalAdmin(localDataFolder(process.env));
  await admin.read();
  const wait = newPatience(clock, (text) => new Output(sink, argv.includes('--json')).note(text));
  const patienceFor =
    (cluster: ClusterEntry): Patience =>
    (ask, isRepeatable) =>
      wait(async () => {
        await admin.refresh(cluster);
        return ask();
      }, isRepeatable);
  process.exitCode = await control(argv, {
    sink,
    environment: process.env,
    get adminString() {
      return admin.use();
    },
    nowMs: Date.now(),
    lines: () => linesOf(process.stdin),
    connect: (cluster) => reach(cluster, patienceFor(cluster)),
    nameServers: (cluster) => new NameServerClient(cluster, patienceFor(cluster)),
    screen: process.stdout.isTTY
      ? {
          // Read the size again for each redraw, because windows can be resized. A terminal that doesn't know its size
          // reports 0.
          get rows() {
            return process.stdout.rows || 24;
          },
          get columns() {
            return process.stdout.columns || 80;
          },
        }
      : undefined,
    files,
    ask: process.stdin.isTTY && process.stderr.isTTY ? ask : undefined,
    askSecret: process.stdin.isTTY ? askSecret : undefined,
    onStop: (callback) => {
      for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, callback);
    },
  });
}

/** Kept short, so that the user sees the error quickly if the broker doesn't accept a record. */
const deliveryTimeoutMs = 10_000;

/** Creates a client, and waits until a server has answered. */
async function reach(cluster: ClusterEntry, patience: Patience): Promise<TaskdClient> {
  const clientId = `taskctl-${Math.random().toString(36).slice(2, 9)}`;
  const options = { clientId, deliveryTimeoutMs, runtime: nodeRuntime(silentLogger) };
  let network: ClientNetwork | undefined;
  /** The connection string of the last try, if the server was only slow. The same network gives it more time. */
  let slow: string | undefined;
  await patience(async () => {
    const addresses = cluster.servers.map(formatAddress).join(', ');
    const servers = cluster.credentials === undefined ? addresses : formatConnectionString(cluster);
    if (network === undefined || servers !== slow) {
      await network?.close();
      network = connect({ ...options, servers });
    }
    await network.nodes(0).catch((cause: unknown) => {
      slow = isSlowAnswer(cause) ? servers : undefined;
      throw notReached(addresses, cause);
    });
  }).catch(async (error: unknown) => {
    await network?.close();
    throw error;
  });
  const client = new TaskdClient({ ...options }, network!).workDuringUpgrade();
  const user = process.env['USER'] ?? process.env['USERNAME'];
  client.shardLog.via = `taskctl ${user ? `${user}@` : ''}${hostname()}`;
  return client;
}

function notReached(addresses: string, cause: unknown): TaskdError {
  if (isTaskdError(cause, ErrorCode.UNKNOWN_METHOD))
    return new TaskdError(ErrorCode.NOT_FOUND, cause.message, { cause });
  // These three codes mean that no server answered.
  const isSilent = isTaskdError(cause, ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.DEADLINE);
  if (isTaskdError(cause) && !isSilent) return cause;
  const remedy = 'is taskd running? specify a different server with --server or TASKD_SERVER';
  const text = `no server answers at ${addresses}: ${remedy} (${thrownMessage(cause)})`;
  return new TaskdError(ErrorCode.NOT_SENT, text, { cause });
}
