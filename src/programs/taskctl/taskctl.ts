import { hostname } from 'node:os';
import { NameServerClient } from '../../admin/operations/name-servers.js';
import { newPatience, type Patience } from '../../admin/operations/patience.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { causeChain } from '../../base/logged-error.js';
import { silentLogger } from '../../base/logger.js';
import { withoutTokens } from '../../base/secrets.js';
import { thrownMessage } from '../../base/thrown.js';
import { TaskdClient } from '../../client/client.js';
import { type ClusterEntry, formatConnectionString } from '../../discovery/connection-string.js';
import { HelloTimeout } from '../../net/rpc/connection.js';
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
    (ask) =>
      wait(async () => {
        await admin.refresh(cluster);
        return ask();
      });
  process.exitCode = await control(argv, {
    sink,
    environment: process.env,
    get adminString() {
      return admin.use();
    },
    nowMs: Date.now(),
    lines: () => linesOf(process.stdin),
    connect: (cluster) => patienceFor(cluster)(() => reach(cluster)),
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
/** Discovery gives a name server only a second to answer, which a busy one can miss. */
const helloTriesMax = 5;

/** Creates a client, and waits until a server has answered. */
async function reach(cluster: ClusterEntry, tries = 1): Promise<TaskdClient> {
  const servers = cluster.credentials === undefined ? cluster.servers : formatConnectionString(cluster);
  const client = new TaskdClient({
    servers,
    clientId: `taskctl-${Math.random().toString(36).slice(2, 9)}`,
    deliveryTimeoutMs,
    runtime: nodeRuntime(silentLogger),
  });
  const user = process.env['USER'] ?? process.env['USERNAME'];
  client.shardLog.via = `taskctl ${user ? `${user}@` : ''}${hostname()}`;
  try {
    await client.nodes();
    return client;
  } catch (cause) {
    await client.close();
    const isBusy = causeChain(cause).some((each) => each instanceof HelloTimeout);
    if (isBusy && tries < helloTriesMax) return reach(cluster, tries + 1);
    if (isTaskdError(cause, ErrorCode.UNKNOWN_METHOD))
      throw new TaskdError(ErrorCode.NOT_FOUND, cause.message, { cause });
    // These three codes mean that no server answered. Rethrow any other `TaskdError`.
    const isSilent = isTaskdError(cause, ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.DEADLINE);
    if (isTaskdError(cause) && !isSilent) throw cause;
    const why = thrownMessage(cause);
    const remedy = 'is taskd running? specify a different server with --server or TASKD_SERVER';
    const where = cluster.servers.map(formatAddress).join(', ');
    throw new TaskdError(ErrorCode.NOT_SENT, `no server answers at ${where}: ${remedy} (${why})`, { cause });
  }
}
