/** The metrics that every server has, whatever its roles. */
import type { MetricSet } from '../base/counters.js';
import type { Connections } from '../net/rpc/connections.js';
import type { RpcServer } from '../net/rpc/server.js';
import type { RpcStats } from '../net/rpc/stats.js';
import type { RegionStats } from '../runtime/file-region.js';
import type { BackgroundReadStats } from '../runtime/files.js';
import type { Runtime } from '../runtime/runtime.js';

export function addHostMetrics(
  metrics: MetricSet,
  runtime: Runtime,
  server: RpcServer,
  connections: Connections,
): void {
  addRpcMetrics(metrics, server, connections);
  addRegionMetrics(metrics, runtime.net.regions);
  addBackgroundReadMetrics(metrics, runtime.files.backgroundReads);
}

type Row = readonly [field: keyof RpcStats, kind: 'counter' | 'gauge', name: string, help: string];

const rows: readonly Row[] = [
  ['connectionsOpen', 'gauge', 'rpc_connections', 'Connections that have completed their hello'],
  ['connectionsPending', 'gauge', 'rpc_connections_pending', 'Connections that have not completed their hello'],
  ['connectionsAccepted', 'counter', 'rpc_connections_accepted_total', 'Connections accepted'],
  [
    'connectionsAborted',
    'counter',
    'rpc_connections_aborted_total',
    'Connections closed after errors, silence or stalls',
  ],
  ['connectionsEvicted', 'counter', 'rpc_connections_evicted_total', 'Pending connections closed to make room'],
  ['connectionsRefused', 'counter', 'rpc_connections_refused_total', 'Connections reset because there were too many'],
  ['wrongProtocol', 'counter', 'rpc_wrong_protocol_total', 'Connections that used the wrong protocol'],
  ['calls', 'counter', 'rpc_calls_total', 'Requests accepted that expect one answer'],
  ['oneways', 'counter', 'rpc_oneways_total', 'One-way requests, which expect no answer'],
  ['streams', 'counter', 'rpc_streams_total', 'Streams opened'],
  ['pushes', 'counter', 'rpc_pushes_total', 'Pushes on streams'],
  ['errors', 'counter', 'rpc_errors_total', 'Calls answered with an error'],
  ['expired', 'counter', 'rpc_expired_total', 'Calls dropped because their deadline had passed'],
  ['cancelled', 'counter', 'rpc_cancelled_total', 'Calls cancelled by their caller'],
  ['refused', 'counter', 'rpc_refused_total', 'Calls refused because too many were in flight'],
];

/** Adds the metrics of the process's RPC server, and of its connections to other servers. */
function addRpcMetrics(metrics: MetricSet, server: RpcServer, connections: Connections): void {
  for (const [field, kind, name, help] of rows) metrics[kind](name, help, () => server.stats[field]);
  metrics.counter(
    'rpc_late_answers_total',
    'Answers that arrived after the caller had stopped waiting',
    () => connections.stats.lateAnswers,
  );
}

type RegionRow = readonly [field: keyof RegionStats, kind: 'counter' | 'gauge', name: string, help: string];

const regionRows: readonly RegionRow[] = [
  ['zeroCopyBytes', 'counter', 'net_zero_copy_bytes_total', 'Bytes of files that the kernel sent from the page cache'],
  ['copiedBytes', 'counter', 'net_file_copied_bytes_total', 'Bytes of files that were sent through memory'],
  [
    'coldReads',
    'counter',
    'net_file_cold_reads_total',
    'Reads of file data that was not in the page cache when it had to be sent',
  ],
  ['queued', 'gauge', 'net_file_regions_queued', 'File regions waiting to be sent'],
];

/** Adds the metrics of file data sent over the process's sockets. */
function addRegionMetrics(metrics: MetricSet, regions: RegionStats): void {
  for (const [field, kind, name, help] of regionRows) metrics[kind](name, help, () => regions[field]);
}

/** Adds the metrics of background reads; see `runtime/read-pace.ts`. */
function addBackgroundReadMetrics(metrics: MetricSet, reads: BackgroundReadStats): void {
  metrics.counter('disk_background_read_bytes_total', 'Bytes read by background reads', () => reads.bytes);
  metrics.counter(
    'disk_background_read_wait_seconds_total',
    'Time that background reads waited for writes and syncs',
    () => reads.waitedMs / 1_000,
  );
  metrics.gauge('disk_background_reads_waiting', 'Background reads that have not begun', () => reads.waiting);
  metrics.gauge(
    'disk_background_read_max_bytes_per_second',
    'Current limit for background reads, so that they do not delay syncs; 0: no limit',
    () => reads.bytesPerSecondMax,
  );
}
