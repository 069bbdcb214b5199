/**
 * The role `artifacts` with a bucket. The content is in the bucket, and the table is in a log that all servers with the
 * role share. For each term in which this server is the active one (see artifact-terms.ts), it runs the same
 * `ArtifactService` as a broker. At other times it refuses requests, and clients try the next server.
 *
 * The local disk holds only the parts of unfinished uploads. Without them, a client sends the parts again.
 */
import { MetricSet } from '../../../base/counters.js';
import { ErrorCode, Retry, standbyHint, TaskdError } from '../../../base/errors.js';
import type { ServiceRegistry } from '../../../net/rpc/service.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { MinFree } from '../../../storage/log/min-free.js';
import type { TaskLog } from '../../../storage/state-machine/task-log.js';
import { ArtifactService } from '../artifacts/artifact-service.js';
import type { ArtifactOptions } from '../artifacts/artifact-store.js';
import type { FindNamed } from '../artifacts/collector.js';
import type { FindErased } from '../artifacts/unlisted.js';
import { SwitchedServices } from '../replicas/switched-services.js';
import { type ArtifactTerm, ArtifactTerms } from './artifact-terms.js';
import type { Bucket } from './bucket.js';
import { BucketFiles } from './bucket-files.js';
import { WatchedBucket } from './watched-bucket.js';

/** The help text of the metric `taskd_artifacts_active`. */
export const activeHelp = '1 while this server is the one that serves the artifacts of a bucket';

const tickMs = 1_000;

export interface BucketArtifactsOptions {
  readonly nodeId: string;
  /** A folder for unfinished uploads. Its content is deleted. */
  readonly folder: string;
  readonly minFree: MinFree;
  readonly artifacts: ArtifactOptions;
  readonly findNamed: FindNamed;
  readonly findErased: FindErased;
}

export class BucketArtifacts {
  readonly #runtime: Runtime;
  readonly #services: ServiceRegistry;
  readonly #options: BucketArtifactsOptions;
  #bucket: WatchedBucket | undefined;
  #terms: ArtifactTerms | undefined;
  #active:
    | {
        readonly service: ArtifactService;
        readonly metrics: MetricSet;
        readonly folder: string;
        readonly files: BucketFiles;
      }
    | undefined;
  #roomBytes = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  /** Registers the handlers. They answer NOT_READY until `start`. */
  constructor(runtime: Runtime, services: ServiceRegistry, options: BucketArtifactsOptions) {
    this.#runtime = runtime;
    this.#options = options;
    this.#services = new SwitchedServices(services, () => this.#refusal());
    new ArtifactService(runtime, this.#services);
  }

  /** What is wrong with the bucket as this server sees it, and the remedy. */
  get problem(): string | undefined {
    return this.#bucket?.problem ?? this.#active?.files.lost.problem;
  }

  /** `bucket` must have the label of the cluster `clusterId`. */
  async start(bucket: Bucket, clusterId: string, log: TaskLog): Promise<void> {
    const { files } = this.#runtime;
    const { folder, nodeId } = this.#options;
    if (await files.exists(folder)) await files.removeFolder(folder);
    await files.makeFolder(folder);
    await this.#tick();
    if (this.#isStopped) return;
    const watched = new WatchedBucket(this.#runtime, bucket, clusterId);
    this.#bucket = watched;
    this.#terms = new ArtifactTerms(this.#runtime, log, {
      nodeId,
      isFit: () => watched.outage === undefined,
      began: (term) => this.#begin(watched, term),
      ended: () => this.#end(),
    });
    this.#terms.start();
  }

  registerMetrics(metrics: MetricSet): void {
    const none = new MetricSet();
    metrics.include(() => this.#active?.metrics ?? none);
    metrics.gauge('artifacts_active', activeHelp, () => Number(this.#active !== undefined));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#bucket?.stop();
    await this.#terms?.stop();
  }

  #refusal(): TaskdError | undefined {
    if (this.#bucket?.outage !== undefined || this.#active !== undefined) return this.#bucket?.outage;
    const holder = this.#terms?.holder ?? '';
    const message =
      holder === '' || holder === this.#options.nodeId
        ? 'this artifact server is not active: try again'
        : `this artifact server stands by for ${holder}: check that this process can reach that server, and see "taskctl cluster health"`;
    return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.OTHER, hint: standbyHint });
  }

  #begin(bucket: WatchedBucket, term: ArtifactTerm): void {
    const { artifacts, findNamed, findErased } = this.#options;
    const service = new ArtifactService(this.#runtime, this.#services);
    // Requests of an earlier term may still be writing their parts, so each term has its own folder.
    const folder = `${this.#options.folder}/${term.number}`;
    const files = new BucketFiles(this.#runtime, bucket, term.number);
    this.#active = { service, folder, files, metrics: new MetricSet() };
    service.registerMetrics(this.#active.metrics);
    this.#runtime.logger.info({ bucket: bucket.name, term: term.number }, 'this server serves the artifacts');
    service.start({
      folder,
      options: artifacts,
      hasLog: () => true,
      openLog: term.openLog,
      room: { bytes: () => this.#roomBytes, inodes: () => Number.POSITIVE_INFINITY, take: () => {} },
      // During an outage, the collector would only turn artifacts into orphans.
      findNamed: (app, digests) => (bucket.outage ? Promise.reject(bucket.outage) : findNamed(app, digests)),
      findErased,
      mirrorTerm: undefined,
      bucket: { files, confirm: term.confirm },
    });
  }

  #end(): void {
    const { service, folder } = this.#active!;
    this.#active = undefined;
    service.stop();
    this.#runtime.files.removeFolder(folder).catch(() => {});
    if (!this.#isStopped) this.#runtime.logger.warn({}, 'this server has stopped serving the artifacts, and stands by');
  }

  /** Measures the free space, and checks lost objects. */
  async #tick(): Promise<void> {
    const { files, clock } = this.#runtime;
    const space = await files.space(this.#options.folder).catch(() => undefined);
    if (this.#isStopped) return;
    if (space !== undefined) {
      const { minFree } = this.#options;
      minFree.update(space);
      this.#roomBytes = Math.max(0, minFree.artifactRoom(space.freeBytes));
    }
    if (this.#bucket?.outage === undefined) void this.#active?.files.recheck();
    this.#timer = clock.timer(tickMs, () => void this.#tick());
  }
}
