import { BrokerClient, type BrokerManager } from '../../src/admin/operations/broker-manager.js';
import type {
  InstanceOverride,
  NameServerView,
  RegisteredInstance,
} from '../../src/admin/operations/name-server-views.js';
import type { NameServers, NodeAnswer, OpenWatch } from '../../src/admin/operations/name-servers.js';
import { SessionManager } from '../../src/admin/operations/sessions.js';
import type { TokenManager, TokenView } from '../../src/admin/operations/token-manager.js';
import type { InstancesListener } from '../../src/discovery/registry.js';

/** For commands that must not use name servers. */
export function noNameServers(): NameServers {
  throw new Error('this command must not use name servers');
}

export const billing1: RegisteredInstance = {
  ...{ namespace: 'taskd', group: '', service: 'billing', instanceId: 'b1' },
  ...{ addresses: [{ host: '127.0.0.1', port: 9_000 }], zone: 'east', weight: 100, tags: ['gpu', 'new'] },
  ...{ metadata: { rack: '7' }, incarnation: 5, health: 'up', owner: 'n1', version: '5.1' },
};
export const billing2: RegisteredInstance = {
  ...billing1,
  ...{ instanceId: 'b2', addresses: [{ host: '127.0.0.1', port: 9_001 }], zone: '', weight: 10, tags: [] },
  ...{ health: 'draining', owner: '', version: 'static', incarnation: 0, metadata: {} },
};

export const drained: InstanceOverride = {
  ...{ namespace: 'taskd', group: '', service: 'billing', instanceId: 'b2' },
  ...{ mode: 'draining', weight: 10, atMs: Date.UTC(2029, 11, 31, 23, 59), nodeId: 'n2' },
};
/** An override for an instance that isn't registered now. */
const drainedBefore: InstanceOverride = { ...drained, instanceId: 'b9', weight: 0 };

/** The view that a name server reports without faults. `others` are the other live name servers. */
export function viewOf(nodeId: string, others: readonly string[]): NameServerView {
  const owner = { incarnation: 7, sequence: 3, ageMs: 200, instances: 1 };
  return {
    ...{ nodeId, incarnation: 7, isReady: true, isFrozen: false, isCold: false },
    ...{ sessions: 1, instances: others.length + 1, watchers: 0, overrides: 2, staleMs: 0 },
    owners: [
      { ...owner, owner: nodeId, state: 'self', ageMs: 0 },
      ...others.map((each) => ({ ...owner, owner: each, state: 'alive' as const })),
    ],
    peers: others.map((each) => ({ address: `${each}:7400`, nodeId: each, isConnected: true })),
  };
}

const issued = { issuedMs: Date.UTC(2029, 11, 30), expiresMs: undefined, revokedMs: undefined };
/** One of each kind: valid, revoked, and two with the same name, of which the older one has expired. */
const tokens: readonly TokenView[] = [
  { ...issued, id: 'id-web', name: 'web', rights: ['submit:mail', 'view'], expiresMs: Date.UTC(2030, 0, 29) },
  { ...issued, id: 'id-ci', name: 'ci', rights: ['admin'], revokedMs: Date.UTC(2029, 11, 31) },
  { ...issued, id: 'id-two', name: 'two', rights: ['work:*'] },
  { ...issued, id: 'id-one', name: 'two', rights: ['work:a'], issuedMs: 1, expiresMs: 2 },
];

/** Returns fixed answers, and adds each request to `calls`. */
export class FakeNameServers implements NameServers {
  brokers: BrokerManager = new BrokerClient(
    () => Promise.reject(new Error('no broker is registered')),
    async () => [],
  );
  backup: NameServers['backup'] = () => Promise.reject(new Error('no broker is registered'));
  readonly calls: unknown[][] = [];
  answers: readonly NodeAnswer[] = [];
  isFrozen = false;
  failure: Error | undefined;
  isConnected = true;
  /** The listener of the watch that was opened last. */
  listener: InstancesListener = () => {};
  /** Called when a watch is opened. */
  onWatch: () => void = () => {};
  // test/e2e/connections.long.test.ts tries this command with a real server.
  readonly connections: NameServers['connections'] = async () => [];
  // test/e2e/console-signin.ts tries these commands with a real server.
  readonly sessions: SessionManager = new SessionManager(() => Promise.reject(new Error('no server has the keys')));
  readonly tokens: TokenManager = {
    list: async () => this.#answer(tokens, 'tokens.list'),
    issue: async (name, rights, expiresMs) => {
      const view = { ...issued, id: 'id-new', name, rights, expiresMs };
      return this.#answer({ view, connectionString: 'taskd://SECRET@10.0.0.1:7400' }, 'issue', name, rights, expiresMs);
    },
    revoke: async (idOrName, afterMs) => {
      const meant = tokens.filter(({ id, name }) => id === idOrName || name === idOrName);
      return this.#answer(meant, 'revoke', idOrName, ...(afterMs === undefined ? [] : [afterMs]));
    },
  };

  async nodes(): ReturnType<NameServers['nodes']> {
    return this.#answer(this.answers, 'nodes');
  }

  async adopt(folderId: string): Promise<string> {
    return folderId;
  }

  async services(namespace: string): ReturnType<NameServers['services']> {
    const place = { namespace: 'taskd', group: '', isProtected: false };
    const items = [
      { ...place, service: 'billing', instances: 2, healthy: 1 },
      { ...place, group: 'blue', service: 'shop', instances: 1, healthy: 1 },
    ];
    return this.#answer({ items, isFrozen: this.isFrozen }, 'services', namespace);
  }

  async instances(...parameters: Parameters<NameServers['instances']>): ReturnType<NameServers['instances']> {
    const [{ selector }, service] = parameters;
    const items = service === 'billing' && selector === '' ? [billing1, billing2] : [];
    return this.#answer({ items, isFrozen: this.isFrozen }, 'instances', ...parameters);
  }

  async overrides(namespace: string): ReturnType<NameServers['overrides']> {
    return this.#answer([drained, drainedBefore], 'overrides', namespace);
  }

  async override(...[word]: Parameters<NameServers['override']>): ReturnType<NameServers['override']> {
    return this.#answer({ ...drained, ...word }, 'override', word);
  }

  watch(...[service, scope, listener]: Parameters<NameServers['watch']>): OpenWatch {
    this.calls.push(['watch', service, scope]);
    this.listener = listener;
    this.onWatch();
    return this;
  }

  async close(): Promise<void> {
    this.calls.push(['close']);
  }

  #answer<T>(value: T, ...call: unknown[]): T {
    this.calls.push(call);
    if (this.failure !== undefined) throw this.failure;
    return value;
  }
}
