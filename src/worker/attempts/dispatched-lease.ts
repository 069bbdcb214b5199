import { byInput, linksOf } from '../../model/run-links.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { HeldLease } from '../lease-core.js';
import type { Processor, Related } from '../processors/processor.js';
import { ownSlots } from '../slots.js';

const unrelated: Related = {};

/** What adoption.ts adds to a lease. */
interface AttemptAdoption {
  readonly note: Uint8Array;
  /** Set if an earlier session has begun the attempt: what that one has stored. */
  readonly earlier?: Pick<taskd.AdoptedLease, 'logPosition' | 'storedSteps'>;
  /** Another process has reported the attempt. If its signal was aborted before, only this field shows that. */
  hasEndedElsewhere?: true;
}

/** A lease, with what its dispatch says about the run. */
export class DispatchedLease extends HeldLease {
  readonly attempt: number;
  readonly attemptsMax: number;
  readonly job: string;
  /** See `Dispatch.external_id`. Empty if there is none. */
  readonly externalId: string;
  readonly dueMs: number;
  readonly createdMs: number;
  /** See `Dispatch.start_by_ms`. */
  readonly startByMs: number | undefined;
  /** The app's name. Must be set before the processor is called. */
  app = '';
  readonly traceparent: string;
  /** The dispatch's number. The worker sends it back to tell the scheduler that the attempt has started. */
  readonly number: number;
  /** 0 means no timeout. */
  readonly timeoutMs: number;
  readonly processorName: string;
  readonly processor: Processor | undefined;
  readonly shard: number;
  /** The digest of the artifact that contains the arguments, or empty. */
  readonly argumentsArtifact: string;
  /** The detached trailer of that artifact's bytes, if there is one. */
  declare artifactTrailer?: Uint8Array;
  /** What the scheduler has sent about the run's key, fire and related runs. The results in `after` are payloads. */
  related: Related = unrelated;
  /** Only if the worker stands in for one outside the process. */
  declare adoption?: AttemptAdoption;
  /** See `Dispatch.budgets`. */
  declare budgets?: readonly string[];

  constructor(dispatch: taskd.Dispatch, shard: number, processor: Processor | undefined) {
    super(dispatch.run, dispatch.token, dispatch.guarded, ownSlots(processor));
    this.number = dispatch.number;
    this.attempt = dispatch.attempt;
    this.attemptsMax = dispatch.attemptsMax;
    this.job = dispatch.job;
    this.externalId = dispatch.externalId;
    this.dueMs = dispatch.dueMs;
    this.traceparent = dispatch.traceparent;
    this.timeoutMs = dispatch.timeoutMs;
    this.processorName = dispatch.processor;
    this.processor = processor;
    this.shard = shard;
    this.createdMs = dispatch.createdMs;
    this.startByMs = dispatch.startByMs ?? undefined;
    this.argumentsArtifact = dispatch.argumentsArtifact;
    if (dispatch.argumentsArtifact !== '') this.artifactTrailer = new Uint8Array(dispatch.trailer);
    if (dispatch.budgets.length > 0) this.budgets = dispatch.budgets;
    const { links } = dispatch;
    if (links != null) this.related = relatedOf(shard, links);
  }

  /** True if the processor only waits for the report of an HTTP worker. */
  get standsIn(): boolean {
    return this.processor !== undefined && 'standsIn' in this.processor;
  }

  /** True if the processor runs in a thread or process of a `ProcessorPool`. */
  get isHosted(): boolean {
    return this.ownSlots !== undefined && 'isHosted' in this.processor!;
  }

  get runId(): string {
    return `${this.shard}:${this.run}`;
  }
}

/** Converts a dispatch's links (the run's key, fire and related runs) to fields of the processor's context. */
function relatedOf(shard: number, links: taskd.RunLinks.$Properties): Related {
  if (!links.inputs?.length) return linksOf(shard, links);
  const after = byInput(links, (runId, { result, fireMs }) => {
    // Copy the result, because it points into a reused receive buffer.
    const bytes = new Uint8Array(result);
    return { runId, value: bytes, ...(fireMs == null ? {} : { fireMs }) };
  });
  return { ...linksOf(shard, links), after };
}

type Upstream = NonNullable<Related['after']>[string];

/** Returns `after` with what `change` makes of a copy of each run. */
export function mapUpstream({ after }: Pick<Related, 'after'>, change: (run: Upstream) => Upstream): Related['after'] {
  return after && Object.fromEntries(Object.entries(after).map(([job, run]) => [job, change({ ...run })]));
}
