import type { MetricSet } from '../../base/counters.js';
import type { LogStats } from '../../storage/log/log-keeper.js';
import type { LogStore } from '../../storage/log/log-store.js';
import type { BrokerParts } from './broker-parts.js';
import type { Partitions } from './partitions/partitions.js';
import type { Scrub } from './partitions/scrub.js';
import type { ClusterShard } from './topics/cluster-shard.js';

/** Only this many dead-letter topics are reported: those with the most records. */
const rowsMax = 100;

/** Adds the metrics of a broker's topics, logs and quotas. */
export function addBrokerMetrics(metrics: MetricSet, parts: BrokerParts): void {
  const { cluster, produce, fetch, delay, produceQuota, fetchQuota } = parts;
  const { store, partitions, scrub } = parts.storage;

  metrics.counter(
    'broker_records_appended_total',
    'Records appended to logs',
    partitions.counter((p) => p.recordsAppended),
  );
  metrics.counter(
    'broker_appended_bytes_total',
    'Bytes of batches appended',
    partitions.counter((p) => p.bytesAppended),
  );
  metrics.counter(
    'broker_duplicates_total',
    'Duplicate batches, which were not appended again',
    partitions.counter((p) => p.duplicates),
  );
  metrics.counter('broker_produce_refused_total', 'Produce requests refused', () => produce.refused);
  addLogMetrics(metrics, store, partitions, scrub);

  delay.registerMetrics(metrics);
  addDeadLetterMetrics(metrics, cluster.shard, partitions);
  metrics.gauge(
    'broker_produce_waiting_bytes',
    'Bytes of produce requests that were appended and not answered yet',
    () => produce.waitingBytes,
  );
  for (const [name, quota] of [
    ['produce', produceQuota],
    ['fetch', fetchQuota],
  ] as const) {
    metrics.counter(`broker_${name}_throttled_total`, `Answers delayed by the ${name} quota`, () => quota.throttled);
    metrics.counter(
      `broker_${name}_quota_refused_total`,
      'Requests refused because of this quota',
      () => quota.refused,
    );
    metrics.gauge(`broker_${name}_quota_clients`, 'Clients that this quota tracks', () => quota.clients);
  }
  metrics.gauge(
    'broker_syncs_running',
    'Logs that are being synced to the disk, at most 24 at the same time',
    () => store.device.syncsRunning,
  );
  metrics.gauge('broker_syncs_waiting', 'Logs waiting for their turn to sync', () => store.device.syncsWaiting);
  metrics.gauge(
    'broker_partitions_refusing',
    'Partitions that accept no records, because their log is damaged or their disk failed',
    () => partitions.refusingCount,
  );
  metrics.gauge('broker_fetches_waiting', 'Fetches waiting for data', () => fetch.waiting);
  metrics.gauge(
    'broker_fetch_lent_bytes',
    'Bytes of queued fetch answers that share memory with log buffers (upper bound)',
    () => fetch.lentBytes,
  );
  metrics.gauge(
    'broker_fetch_checked_bytes',
    'Bytes that the broker has read and checked for fetches, and not sent yet (upper bound)',
    () => fetch.ownedBytes,
  );
  metrics.counter(
    'broker_fetch_memory_bytes_total',
    'Bytes of fetch answers that came from memory',
    () => fetch.memoryBytes,
  );
}

/** Registers the metrics of the logs and of the disk that they are on. */
function addLogMetrics(metrics: MetricSet, store: LogStore, partitions: Partitions, scrub: Scrub): void {
  const sum = (read: (stats: LogStats) => number): number => {
    let total = 0;
    for (const { log } of partitions.all()) total += read(log.keeper.stats);
    return total;
  };
  const mostUnsaved = (): number => {
    let most = 0;
    for (const { state } of partitions.all()) most = Math.max(most, state.unsavedBytes);
    return most;
  };
  const { space } = store;
  metrics.gauge('log_bytes', 'Bytes of batches in all logs', () => sum((stats) => stats.bytes));
  metrics.gauge('log_segments', 'Segment files of all logs', () => sum((stats) => stats.segments));
  metrics.counter(
    'log_segments_removed_total',
    'Segments deleted by retention and trims',
    partitions.counter(({ log }) => log.keeper.stats.segmentsRemoved),
  );
  metrics.counter(
    'log_removed_bytes_total',
    'Bytes of the deleted segments',
    partitions.counter(({ log }) => log.keeper.stats.bytesRemoved),
  );
  metrics.counter(
    'log_snapshots_total',
    'Snapshots of partition state that were saved',
    partitions.counter(({ log }) => log.keeper.stats.snapshots),
  );
  metrics.gauge(
    'log_unsaved_bytes',
    'Bytes appended since the last snapshot (maximum over all partitions)',
    mostUnsaved,
  );
  metrics.gauge('log_read_handles', 'Segment files open for reading', () => store.readHandles);
  metrics.gauge(
    'disk_left_bytes',
    'Free bytes on the disk of the data folder, minus the bytes that are being written',
    () => Math.max(0, space.leftBytes),
  );
  metrics.gauge(
    'disk_min_free_bytes',
    "Users' records are refused while fewer bytes than this are free",
    () => space.minFreeBytes,
  );
  metrics.gauge('disk_hanging', '1 while the disk has completed no write for 3 s', () =>
    Number(store.hangWatch.isHanging),
  );
  metrics.gauge('disk_low', "1 while users' records are refused", () => (space.isLow ? 1 : 0));
  metrics.gauge(
    'disk_reserve_bytes',
    'Bytes reserved for records that taskd itself must write',
    () => space.reserveBytes,
  );
  metrics.counter('log_scrub_bytes_total', 'Bytes re-read to detect bit rot', () => scrub.bytesRead);
  metrics.counter('log_scrub_rounds_total', 'Completed scans of all full segments for bit rot', () => scrub.rounds);
  metrics.counter(
    'log_scrub_gaps_total',
    'Gaps (ranges of lost records) found by reading segments again',
    () => scrub.gapsFound,
  );
  metrics.counter(
    'log_trash_emptied_total',
    'Deleted topics whose files were removed from the disk',
    () => store.topicsEmptied,
  );
}

/** Registers a gauge for the size of dead-letter topics, so that operators notice when consumers give up on records. */
function addDeadLetterMetrics(metrics: MetricSet, shard: ClusterShard, partitions: Partitions): void {
  metrics.gauges({
    name: 'dead_letter_topic_records',
    help: `Records by topic in the ${rowsMax} largest dead-letter topics, including internal records before the newest one, and the marks of replays and purges`,
    label: 'topic',
    read: () => {
      const rows: [string, number][] = [];
      for (const { topicId, name, partitions: count } of shard.topics()) {
        if (!name.startsWith('dlq.')) continue;
        let records = 0;
        for (let partition = 0; partition < count; partition++) {
          const found = partitions.find(topicId, partition);
          if (found !== undefined) records += Math.max(0, found.recordsEnd - found.logStart);
        }
        rows.push([name, records]);
      }
      return rows.sort(([, a], [, b]) => b - a).slice(0, rowsMax);
    },
  });
}
