/**
 * The instances that clients of a name server see. There are two kinds: *registered instances*, which clients register,
 * and *static entries*, which an operator configures. If both kinds have the same instance id in one service, clients
 * see the registered instance. An operator can set an *override* on either kind, to drain or disable it or to change
 * its weight.
 */

import { weightFields } from '../../model/instance-rules.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { RegistryCore } from './core/registry-core.js';
import type { ServiceInfo } from './core/view-state.js';
import { type Health, type InstanceRegistration, instanceMessage, type ServiceName, serviceKeyOf } from './instance.js';
import type { Overrides } from './overrides.js';
import type { StaticEntries } from './static-entries.js';

/** The health that clients see: 'draining' or 'disabled' if an override says so, otherwise the observed health. */
export type ServedHealth = Health | 'draining' | 'disabled';

export interface ServedInstance {
  readonly registration: InstanceRegistration;
  readonly health: ServedHealth;
  /** The weight in the override, or the registered weight if no override sets one. */
  readonly weight: number;
  /** Node id of the name server with which the instance is registered. Empty for a static entry. */
  readonly owner: string;
}

export class Catalog {
  readonly #core: RegistryCore;
  readonly #statics: StaticEntries;
  readonly #overrides: Overrides;

  constructor(core: RegistryCore, statics: StaticEntries, overrides: Overrides) {
    this.#core = core;
    this.#statics = statics;
    this.#overrides = overrides;
  }

  find(namespace: string, group: string, service: string, instanceId: string): ServedInstance | undefined {
    const key = { namespace, group, service, instanceId };
    const seen = this.#core.visible(key);
    const registration = seen?.registration ?? this.#statics.find(namespace, group, service, instanceId);
    if (registration === undefined) return undefined;
    const override = this.#overrides.find(key);
    const health = override === undefined || override.mode === 'enabled' ? (seen?.health ?? 'up') : override.mode;
    return { registration, health, weight: override?.weight || registration.weight, owner: seen?.owner ?? '' };
  }

  /** Ids of a service's instances, unsorted and without duplicates. */
  ids(namespace: string, group: string, service: string): string[] {
    const ids = this.#core.ids(namespace, group, service);
    const statics = this.#statics.ids(namespace, group, service);
    return statics.length === 0 ? ids : [...new Set([...ids, ...statics])];
  }

  /** Names of a group's services, sorted. */
  serviceNames(namespace: string, group: string): string[] {
    const names = new Set(this.#core.serviceNames(namespace, group));
    for (const each of this.#statics.services()) {
      if (each.namespace === namespace && each.group === group) names.add(each.service);
    }
    return [...names].sort();
  }

  /** Returns the services in `namespace`. Pass '' for all namespaces. Sorted by namespace, group and name. */
  services(namespace: string): ServiceName[] {
    const found = new Map<string, ServiceName>();
    for (const each of this.#core.services(namespace === '' ? undefined : namespace))
      found.set(serviceKeyOf(each), each);
    for (const each of this.#statics.services()) {
      if (namespace === '' || each.namespace === namespace) found.set(serviceKeyOf(each), each);
    }
    return [...found].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, each]) => each);
  }

  /** Counts a service's instances as clients see them: a draining or disabled one isn't healthy. `stopped` is as in the protocol. */
  count({ namespace, group, service }: ServiceName): ServiceInfo & { readonly stopped: string } {
    const ids = this.ids(namespace, group, service);
    const healths = ids.map((id) => this.find(namespace, group, service, id)?.health);
    const healthy = healths.filter((each) => each === 'up').length;
    const stopped = (healths.every((each) => each === 'draining' || each === 'disabled') && ids[0]) || '';
    const isProtected = this.#core.isProtected(namespace, group, service);
    return { namespace, group, service, instances: ids.length, healthy, isProtected, stopped };
  }
}

const healthNumbers: Readonly<Record<ServedHealth, taskd.Health>> = {
  up: taskd.Health.HEALTH_UP,
  suspect: taskd.Health.HEALTH_SUSPECT,
  draining: taskd.Health.HEALTH_DRAINING,
  disabled: taskd.Health.HEALTH_DISABLED,
};

/** Encodes an instance for clients, with any operator override applied to its weight and health. */
export function servedMessage({ registration, health, weight }: ServedInstance): taskd.Instance.$Properties {
  return { ...instanceMessage(registration, 'up'), ...weightFields(weight), health: healthNumbers[health] };
}
