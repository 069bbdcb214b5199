/** The commands `taskd move` and `taskd keys`. */
import { resolve } from 'node:path';
import { Command, CommanderError, Option } from 'commander';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { historyDefaults } from '../../../roles/broker/history/history-store.js';
import { nodeRuntime } from '../../../runtime/node/node-runtime.js';
import { OfferedBucket } from '../../../server/bucket/artifact-place.js';
import type { BucketUrl } from '../../../server/bucket/bucket-url.js';
import { openBucket } from '../../../server/bucket/open-bucket.js';
import type { KafkaCluster } from '../../../server/kafka/kafka-cluster.js';
import { kafkaCluster } from '../../../server/kafka/open-kafka.js';
import { createKeys } from '../../../server/kafka/shared-keys.js';
import type { KafkaUrl } from '../../../server/kafka/url-parts.js';
import { writeError } from '../../../text/output.js';
import { parseNewFolder, parsePath } from '../../../text/paths.js';
import { parsePeriod } from '../../../text/quantities.js';
import { ExitCode, exitCodeOf } from '../../exit-codes.js';
import { checkFlags } from '../../flag-rules.js';
import { parseKafkaUrl, withoutPassword } from '../../hosting/kafka-url.js';
import { parseBucketUrl } from '../../hosting/parse-bucket-url.js';
import { openLog } from '../logs.js';

/** How long a command waits for Kafka at each step. */
const waitMs = 30_000;

const moveEpilogue = `
Stop all servers of the cluster first. The move ends with a check. If it is interrupted, run it again.
For a cluster that is on Kafka already, --to with --artifact-bucket moves only the artifacts; stop only their server.

Examples:
  taskd move --data /var/lib/taskd --to kafka://kafka-1:9092,kafka-2:9092
  taskd move --data /var/lib/taskd --to kafka://kafka-1:9092 --artifact-bucket s3://shop/taskd
  taskd move --data /var/lib/taskd --from kafka://kafka-1:9092,kafka-2:9092`;

interface MoveFlags {
  readonly data: string;
  readonly to?: KafkaUrl;
  readonly from?: KafkaUrl;
  readonly keys?: string;
  readonly historyTime?: number;
  readonly artifactBucket?: BucketUrl;
}

const say = (line: string): void => void process.stdout.write(`${line}\n`);

/** Runs `taskd move` or `taskd keys` and returns the exit code. `argv` holds the arguments after `move` or `keys`. */
export async function kafkaCommand(name: 'move' | 'keys', argv: readonly string[]): Promise<number> {
  const command = (name === 'move' ? moveCommand() : keysCommand()).exitOverride().configureOutput({
    outputError: (text) =>
      writeError(
        name,
        withoutPassword(text)
          .replace(/^error: /, '')
          .trim(),
      ),
  });
  try {
    checkFlags(command, argv, () => false);
    await command.parseAsync(argv, { from: 'user' });
    return ExitCode.OK;
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? ExitCode.OK : ExitCode.USAGE;
    if (!(error instanceof Error && 'code' in error)) throw error;
    writeError(name, error.message);
    return isTaskdError(error, ErrorCode.INVALID) ? ExitCode.USAGE : exitCodeOf(error);
  }
}

function moveCommand(): Command {
  return new Command('taskd move')
    .description("Moves a cluster's jobs, runs, history and tokens from a broker's data folder to Kafka, or back.")
    .requiredOption('--data <dir>', "the broker's data folder", parsePath)
    .addOption(
      new Option('--to <url>', 'the destination Kafka, in the format of --log')
        .argParser(parseKafkaUrl)
        .conflicts('from'),
    )
    .option('--from <url>', 'the source Kafka, for a move back to the data folder', parseKafkaUrl)
    .option('--keys <dir>', "the folder with the cluster's keys (default: 'security' in the data folder)", parsePath)
    .option('--history-time <duration>', 'how long Kafka keeps ended runs (default: 30d)', parsePeriod)
    .option(
      '--artifact-bucket <url>',
      'the bucket that the artifacts move into or out of, as for the servers',
      parseBucketUrl,
    )
    .addHelpText('after', moveEpilogue)
    .action(async ({ data, to, from, keys, historyTime, artifactBucket }: MoveFlags, command: Command) => {
      const url = to ?? from ?? command.error('give the direction: --to kafka://…, or --from kafka://…');
      const history = { ...historyDefaults, retentionMs: historyTime ?? historyDefaults.retentionMs };
      await withKafka(url, async (cluster) => {
        const { moveFromKafka, moveToKafka } = await import('./move.js');
        const bucket = artifactBucket && (await openBucket(cluster.client.runtime.clock, artifactBucket, process.env));
        try {
          const offered = bucket && (await OfferedBucket.inspect(bucket));
          const options = { folder: resolve(data), keysFolder: keys && resolve(keys), history, offered, say };
          await (to === undefined ? moveFromKafka : moveToKafka)(cluster, options);
        } finally {
          bucket?.close();
        }
      });
    });
}

function keysCommand(): Command {
  return new Command('taskd keys')
    .description(
      'Creates the private keys of a cluster on Kafka. Copy the folder to each server, and pass its path to --keys.',
    )
    .argument('<dir>', 'a new or empty folder', parseNewFolder)
    .requiredOption('--log <url>', 'the Kafka URL that the servers get as --log', parseKafkaUrl)
    .option('--replace', "replace the cluster's keys; its servers exit, and all tokens become invalid")
    .action((dir: string, { log, replace = false }: { log: KafkaUrl; replace?: boolean }) =>
      withKafka(log, async (cluster) => {
        await createKeys(cluster, resolve(dir), replace);
        say(
          `created the keys of ${cluster.name} in ${resolve(dir)}: keep them secret, and start the servers with --keys`,
        );
      }),
    );
}

async function withKafka(url: KafkaUrl, use: (cluster: KafkaCluster) => Promise<void>): Promise<void> {
  const log = openLog({ logLevel: 'warn', logFormat: 'pretty' }, { NO_COLOR: '1' });
  const cluster = await kafkaCluster(nodeRuntime(log), url, waitMs, process.env);
  try {
    await use(cluster);
  } finally {
    cluster.close();
  }
}
