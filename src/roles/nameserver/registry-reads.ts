/**
 * Answers requests for lists of instances, services, overrides and nodes. Long lists are divided into pages. Each page
 * reflects the state at the time it was requested.
 */
import { checkName } from '../../model/instance-rules.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { type Paging, pageSize } from '../../runtime/paging.js';
import { type Catalog, servedMessage } from './catalog.js';
import type { RegistryCore } from './core/registry-core.js';
import type { OwnerInfo } from './core/view-state.js';
import { instanceKey, serviceKey } from './instance.js';
import { overrideMessage } from './override-message.js';
import type { Overrides } from './overrides.js';
import type { PeerLinkState } from './peer-links.js';
import { Selector } from './selector.js';
import { sizeOf, stateMessage } from './watch-set.js';

const pageBytesAim = 256 * 1_024;
const pageRowsMax = 1_000;

const ownerStates: Readonly<Record<OwnerInfo['state'], taskd.OwnerState>> = {
  self: taskd.OwnerState.OWNER_ALIVE,
  alive: taskd.OwnerState.OWNER_ALIVE,
  suspect: taskd.OwnerState.OWNER_SUSPECT,
  gone: taskd.OwnerState.OWNER_GONE,
  hidden: taskd.OwnerState.OWNER_HIDDEN,
  left: taskd.OwnerState.OWNER_LEFT,
};

export class RegistryReads {
  readonly #core: RegistryCore;
  readonly #catalog: Catalog;
  readonly #overrides: Overrides;
  readonly #bytesAim: number;
  readonly #rowsMax: number;

  constructor(core: RegistryCore, catalog: Catalog, overrides: Overrides, paging: Paging = {}) {
    this.#core = core;
    this.#catalog = catalog;
    this.#overrides = overrides;
    this.#bytesAim = pageSize(paging, pageBytesAim);
    this.#rowsMax = pageSize(paging, pageRowsMax);
  }

  /**
   * Returns one page of a service's instances. If `service` is '', lists the instances of all services in
   * `request.group`. The instances are sorted by service and instance id.
   */
  instances(request: taskd.ListInstancesRequest): taskd.ListInstancesResponse.$Properties {
    const { namespace, group, service, after } = request;
    checkName('namespace', namespace);
    if (group !== '') checkName('group', group);
    if (service !== '') checkName('service', service);
    const selector = Selector.parse(request.selector);
    const isProtected = service !== '' && this.#core.isProtected(namespace, group, service);
    const state = stateMessage(this.#core.viewState(), { isProtected });
    const instances: taskd.Instance.$Properties[] = [];
    let bytes = 0;
    let last = '';
    const afterService = after.split('\n', 1)[0]!;
    for (const name of service === '' ? this.#catalog.serviceNames(namespace, group) : [service]) {
      if (name < afterService) continue;
      for (const id of this.#catalog.ids(namespace, group, name).sort()) {
        const key = `${name}\n${id}`;
        if (after !== '' && key <= after) continue;
        if (bytes >= this.#bytesAim) return { instances, state, next: last };
        last = key;
        const instance = this.#catalog.find(namespace, group, name, id);
        if (instance === undefined || selector?.matches(instance.registration) === false) continue;
        instances.push({ ...servedMessage(instance), owner: instance.owner });
        bytes += sizeOf(instance);
      }
    }
    return { instances, state, next: '' };
  }

  services(request: taskd.ListServicesRequest): taskd.ListServicesResponse.$Properties {
    const { namespace, after } = request;
    if (namespace !== '') checkName('namespace', namespace);
    const state = stateMessage(this.#core.viewState());
    const services: taskd.ServiceInfo.$Properties[] = [];
    for (const each of this.#catalog.services(namespace)) {
      const key = serviceKey(each.namespace, each.group, each.service);
      if (after !== '' && key <= after) continue;
      if (services.length === this.#rowsMax) return { services, state, next: keyOfService(services.at(-1)!) };
      const { isProtected, ...rest } = this.#catalog.count(each);
      if (rest.stopped !== '' || !request.onlyStopped) services.push({ ...rest, protected: isProtected });
    }
    return { services, state, next: '' };
  }

  overrides(request: taskd.ListOverridesRequest): taskd.ListOverridesResponse.$Properties {
    const { namespace, after } = request;
    if (namespace !== '') checkName('namespace', namespace);
    const page: taskd.Override.$Properties[] = [];
    let last = '';
    for (const override of this.#overrides.inForce()) {
      const key = instanceKey(override);
      if ((namespace !== '' && override.namespace !== namespace) || (after !== '' && key <= after)) continue;
      if (page.length === this.#rowsMax) return { overrides: page, next: last };
      page.push(overrideMessage(override));
      last = key;
    }
    return { overrides: page, next: '' };
  }

  nodes(links: readonly PeerLinkState[], watchers: number): taskd.NodesResponse.$Properties {
    const { revision, staleMs, isCold, isFrozen, isReady } = this.#core.viewState();
    return {
      nodeId: this.#core.nodeId,
      incarnation: this.#core.incarnation,
      ready: isReady,
      frozen: isFrozen,
      cold: isCold,
      sessions: this.#core.sessionCount,
      instances: this.#core.instanceCount,
      watchers,
      overrides: this.#overrides.size,
      owners: this.#core.owners().map(({ owner, incarnation, sequence, ageMs, state, instances }) => ({
        owner,
        incarnation,
        sequence,
        ageMs: Math.max(0, Math.round(ageMs)),
        state: ownerStates[state],
        instances,
      })),
      peers: links.map(({ address, nodeId, isUp, queuedBytes }) => ({ address, nodeId, connected: isUp, queuedBytes })),
      revision: [...revision],
      staleMs: Math.round(staleMs),
    };
  }
}

function keyOfService({ namespace, group, service }: taskd.ServiceInfo.$Properties): string {
  return serviceKey(namespace ?? '', group ?? '', service ?? '');
}
