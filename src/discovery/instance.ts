import { isSameList } from '../base/lists.js';
import { weightFields, weightFrom } from '../model/instance-rules.js';
import { taskd } from '../net/wire/generated/messages.js';
import { type Address, parseAddress } from '../runtime/net.js';

/** The namespace of taskd's own services, and the default for all other services. */
export const defaultNamespace = 'taskd';
/**
 * The next four constants name taskd's own services. A process registers one instance of each service that it provides,
 * and uses its node id as the instance id.
 */
export const nameServerService = 'taskd.nameserver';
export const brokerService = 'taskd.broker';
export const schedulerService = 'taskd.scheduler';
export const artifactsService = 'taskd.artifacts';
/** The services under which the servers of a cluster register. */
export const ownServices: readonly string[] = [brokerService, schedulerService, artifactsService, nameServerService];
/** Metadata keys under which each server registers the `incarnation` and the `clusterId` of its answers to a hello. */
export const processKey = 'process';
export const clusterKey = 'cluster';
/** Like `processKey`, but only for a single broker or an artifact server. Servers find their rivals by it. */
export const startedKey = 'started';
/**
 * Metadata key that is present if a server's cluster runs on Kafka. The value is `KafkaCluster.id`. On Kafka, each
 * scheduler also registers as a broker, so this key distinguishes it from a real broker.
 */
export const kafkaKey = 'kafka';
/** Metadata key under which a server with the role `artifacts` names its bucket, if it has one. */
export const bucketKey = 'bucket';
/** Metadata key under which a replicated broker lists the addresses of all brokers, separated by commas. */
export const brokersKey = 'brokers';

/**
 * Returns the `--brokers` addresses from the metadata of the registered brokers. While the brokers are restarted one by
 * one with a new `--brokers` list, the result is the union of the old and new lists. The result is empty for a broker
 * without replication, and on Kafka.
 */
export function listedBrokers(registered: readonly Pick<Instance, 'metadata'>[]): Address[] {
  const texts = new Set(registered.flatMap(({ metadata }) => metadata[brokersKey]?.split(',') ?? []));
  return [...texts].flatMap((text) => parseAddress(text) ?? []);
}

/** An instance to register. */
export interface NewInstance {
  /** The name under which callers look the instance up. */
  readonly service: string;
  /** Must be unique within the service. */
  readonly instanceId: string;
  /** Where the instance accepts calls. Give at least one address. */
  readonly addresses: readonly Address[];
  /** Callers find the instance only if they give the same namespace. Default: `taskd`. */
  readonly namespace?: string;
  /** Services with the same name in two groups are independent of each other. Default: the empty group. */
  readonly group?: string;
  /** Where the instance runs, such as a data center. The picker `zone-first` prefers the caller's zone. */
  readonly zone?: string;
  /** Relative share of the load, from 0 to 10,000; fractions are allowed. With 0, it gets no calls. Default 100. */
  readonly weight?: number;
  /** Words by which callers can select the instance, as in the selector `tag=gpu`. */
  readonly tags?: readonly string[];
  /** At most 64 entries and 4 KiB in total. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** An instance as the registry reports it. Immutable: a change creates a new object. */
export interface Instance {
  /** The namespace in which the instance has registered: `taskd`, unless it chose another. */
  readonly namespace: string;
  /** The group in which the instance has registered. Empty if it chose none. */
  readonly group: string;
  /** The name under which callers look the instance up. */
  readonly service: string;
  /** Identifies the instance among those of its service. */
  readonly instanceId: string;
  /** Where the instance accepts calls. There is at least one address. */
  readonly addresses: readonly Address[];
  /** Where the instance runs, such as a data center. Empty if it has registered no zone. */
  readonly zone: string;
  /** The registered weight, unless an operator has overridden it. */
  readonly weight: number;
  /** The words with which the instance has registered, for selectors such as `tag=gpu`. */
  readonly tags: readonly string[];
  /** The names and values with which the instance has registered. Selectors can test them. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Changes with each start of the process. */
  readonly incarnation: number;
  /** Says whether callers should use the instance now. */
  readonly health: InstanceHealth;
}

/**
 * - `suspect`: the instance has sent nothing to its name server for a while, or their connection was closed. Use this
 *   instance only if there is no other.
 * - `draining`: set by an operator. Don't start new calls to the instance.
 * - `disabled`: set by an operator. Don't call the instance at all.
 */
export type InstanceHealth = 'up' | 'suspect' | 'draining' | 'disabled';

const healthTexts: ReadonlyMap<taskd.Health, InstanceHealth> = new Map([
  [taskd.Health.HEALTH_SUSPECT, 'suspect'],
  [taskd.Health.HEALTH_DRAINING, 'draining'],
  [taskd.Health.HEALTH_DISABLED, 'disabled'],
]);

/** @internal */
export function instanceFrom(message: taskd.Instance.$Properties): Instance {
  return {
    namespace: message.namespace ?? '',
    group: message.group ?? '',
    service: message.service ?? '',
    instanceId: message.instanceId ?? '',
    addresses: (message.addresses ?? []).map(({ host, port }) => ({ host: host ?? '', port: port ?? 0 })),
    zone: message.zone ?? '',
    weight: weightFrom(message),
    tags: [...(message.tags ?? [])],
    metadata: { ...message.metadata },
    incarnation: message.version?.incarnation ?? 0,
    health: healthTexts.get(message.health ?? taskd.Health.HEALTH_UP) ?? 'up',
  };
}

/**
 * Converts the instance to a message. The message's version is incomplete: it contains only the incarnation.
 * @internal
 */
export function messageOf(instance: Instance): taskd.Instance.$Properties {
  const { namespace, group, service, instanceId, addresses, zone, weight, tags, metadata, incarnation } = instance;
  let health = taskd.Health.HEALTH_UP;
  for (const [number, text] of healthTexts) if (text === instance.health) health = number;
  return {
    namespace,
    group,
    service,
    instanceId,
    addresses: [...addresses],
    zone,
    ...weightFields(weight),
    tags: [...tags],
    metadata: { ...metadata },
    version: { incarnation, counter: 0 },
    health,
  };
}

/** True if all fields that can change are equal. */
export function isSameInstance(a: Instance, b: Instance): boolean {
  return (
    a.incarnation === b.incarnation &&
    a.health === b.health &&
    a.zone === b.zone &&
    a.weight === b.weight &&
    a.addresses.length === b.addresses.length &&
    a.addresses.every((address, i) => address.host === b.addresses[i]!.host && address.port === b.addresses[i]!.port) &&
    isSameList(a.tags, b.tags) &&
    isSameMetadata(a.metadata, b.metadata)
  );
}

function isSameMetadata(a: Readonly<Record<string, string>>, b: Readonly<Record<string, string>>): boolean {
  const keys = Object.keys(a);
  return keys.length === Object.keys(b).length && keys.every((key) => Object.hasOwn(b, key) && a[key] === b[key]);
}
