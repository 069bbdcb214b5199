import { artifactsService, bucketKey } from '../../discovery/instance.js';
import type { Schedulers } from '../../link/schedulers.js';
import type { HealthProblem } from '../../model/health-problem.js';
import { artifactDefaults } from '../../roles/broker/artifacts/artifact-store.js';
import { erasedFinder, namedFinder } from '../../roles/broker/artifacts/named.js';
import { BucketArtifacts } from '../../roles/broker/bucket/bucket-artifacts.js';
import { historyDefaults } from '../../roles/broker/history/history-store.js';
import { bucketUploadsName } from '../../storage/log/data-folder.js';
import { MinFree } from '../../storage/log/min-free.js';
import { type OfferedBucket, openArtifactLog } from '../bucket/artifact-place.js';
import type { Membership } from '../membership.js';
import { type BrokerSettings, clusterSchedulers } from './broker-starter.js';
import type { Host, Starter } from './starter.js';

/** The role `artifacts` with a bucket. Any number of servers can have it. */
export class BucketStarter implements Starter {
  readonly role = 'artifacts';
  readonly service: string = artifactsService;
  readonly isReady = true;
  readonly #host: Host;
  readonly #offered: OfferedBucket;
  readonly #schedulers: Schedulers;
  readonly #artifacts: BucketArtifacts;

  constructor(host: Host, settings: BrokerSettings, offered: OfferedBucket) {
    const { runtime, rpc, identity, dataFolder } = host;
    const { artifacts = artifactDefaults, history = historyDefaults, space } = settings;
    this.#host = host;
    this.#offered = offered;
    this.#schedulers = clusterSchedulers(host);
    // On Kafka, the schedulers answer for the history too.
    const noHistory = { artifactsOf: async () => [] };
    this.#artifacts = new BucketArtifacts(runtime, rpc, {
      nodeId: identity.nodeId,
      folder: `${dataFolder}/${bucketUploadsName}`,
      minFree: new MinFree(runtime, dataFolder, space?.minFreeBytes),
      artifacts,
      findNamed: namedFinder(runtime.clock, () => this.#schedulers, noHistory, history.retentionMs),
      findErased: erasedFinder(this.#schedulers),
    });
  }

  problems(): readonly HealthProblem[] {
    const { problem } = this.#artifacts;
    return problem === undefined ? [] : [{ key: 'bucket', text: `its bucket for artifacts does not work: ${problem}` }];
  }

  async open(): Promise<void> {
    this.#artifacts.registerMetrics(this.#host.metrics);
  }

  async check(membership: Membership): Promise<void> {
    const { kafka, runtime, dataFolder } = this.#host;
    await membership.check(this.service);
    await this.#offered.adopt(kafka!, runtime.files, dataFolder);
  }

  async enter(membership: Membership): Promise<void> {
    const kafka = this.#host.kafka!;
    const { bucket } = this.#offered;
    await this.#artifacts.start(bucket, kafka.id, await openArtifactLog(kafka));
    await membership.enter(this.#host.instance(this.service, { [bucketKey]: bucket.name }));
  }

  async release(): Promise<void> {
    this.#schedulers.close();
    await this.#artifacts.stop();
  }
}
