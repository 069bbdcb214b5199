/**
 * Manages the keys and tokens of a replicated broker. Each replicated broker eventually becomes a *keeper*: it has the
 * cluster's private keys and the token list in its `security` folder. Until then it is a *member* (see member.ts).
 *
 * The keys and tokens are not stored in a Raft log, for two reasons. First, brokers need certificates and tokens before
 * they can reach each other. Second, a log can be fetched and exported, which would expose the private keys.
 *
 * ```
 * empty folder ──joins with a node token──▶ member ──another broker sends the keys──▶ keeper
 *       └───────────────────────creates the cluster─────────────────────────────────────▲
 * ```
 *
 * This file handles requests from the other brokers. token-exchange.ts sends such requests, and explains the protocol.
 */

import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { Mutex } from '../../base/mutex.js';
import { Connections } from '../../net/rpc/connections.js';
import { replyWith, type ServiceRegistry } from '../../net/rpc/service.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { compareTokens, storeTokens } from '../../net/wire/methods.js';
import { readBrokersFile } from '../../roles/broker/replicas/brokers-file.js';
import { type Address, type Credentials, formatAddress, type TlsIdentity } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { ClusterKeeper } from './keeper.js';
import { readKeyCopy, storeKeyCopy } from './key-copy.js';
import type { ClusterMember } from './member.js';
import { SecurityFolder } from './security-folder.js';
import { digestOf, readCopies, writeCopies } from './token-copies.js';
import { TokenExchange } from './token-exchange.js';
import type { TokenCheck } from './tokens.js';

export interface BrokerKeysOptions {
  readonly dataFolder: string;
  readonly nodeId: string;
  /** The addresses in `--brokers`, without this broker's. */
  readonly others: readonly Address[];
}

export class BrokerKeys {
  readonly access: TokenCheck;
  /**
   * The credentials with which this broker connects to other servers. A member uses the token from `--join`. When the
   * keys arrive, the broker replaces that token with one that it issues itself.
   */
  readonly credentials: Omit<Credentials, 'token'> & { token: string };
  identity: TlsIdentity;
  readonly #runtime: Runtime;
  readonly #options: BrokerKeysOptions;
  readonly #folder: SecurityFolder;
  #cluster: ClusterKeeper | ClusterMember;
  #server: ServiceRegistry | undefined;
  #connections: Connections | undefined;
  #exchange: TokenExchange | undefined;
  #localAdmin: Parameters<ClusterKeeper['inviteLocalAdmin']> | undefined;
  /**
   * A member's `renewed` and `refresh` must never run while `#becomeKeeper` stores the received keys, because
   * `renewed` and `#becomeKeeper` both write `token-key.pem`.
   */
  readonly #mutex = new Mutex();
  #isStopped = false;

  constructor(runtime: Runtime, cluster: ClusterKeeper | ClusterMember, options: BrokerKeysOptions) {
    this.#runtime = runtime;
    this.#options = options;
    this.#folder = new SecurityFolder(options.dataFolder);
    this.#cluster = cluster;
    this.access = cluster.access;
    this.credentials = { ...cluster.credentials };
    this.identity = cluster.identity;
  }

  get #keeper(): ClusterKeeper | undefined {
    return this.#cluster instanceof ClusterKeeper ? this.#cluster : undefined;
  }

  get hasKeys(): boolean {
    return this.#keeper !== undefined;
  }

  /**
   * Replaces this server's certificate if it expires soon. Returns the current certificate and key if they have changed
   * since the last call, by a renewal or because this broker became a keeper. Otherwise returns undefined.
   */
  async renewed(): Promise<TlsIdentity | undefined> {
    const isRightTime = async (nowMs: number): Promise<boolean> => (await this.#exchange?.isRightTime(nowMs)) ?? false;
    await (this.#keeper?.renewed(isRightTime) ?? this.#mutex.run(() => this.#cluster.renewed(isRightTime)));
    if (this.identity === this.#cluster.identity) return undefined;
    this.identity = this.#cluster.identity;
    return this.identity;
  }

  /** Updates the list of revoked tokens, on this broker and on the others. */
  async refresh(): Promise<void> {
    await Promise.all([this.#mutex.run(() => this.#cluster.refresh()), this.#exchange?.repair()]);
  }

  /** See `ClusterKeeper.inviteLocalAdmin`. On a member, the call is deferred until the keys arrive. */
  async inviteLocalAdmin(server: Address, others: readonly Address[]): Promise<void> {
    this.#localAdmin = [server, others];
    await this.#keeper?.inviteLocalAdmin(server, others);
  }

  register(server: ServiceRegistry): void {
    this.#server = server;
    server.onCall(compareTokens, ({ digest }, call) => replyWith(call, this.#compare(digest)));
    server.onCall(storeTokens, (request, call) => replyWith(call, this.#store(request)));
    if (this.#keeper !== undefined) this.#serve(this.#keeper);
  }

  stop(): void {
    this.#isStopped = true;
    void this.#connections?.close();
  }

  #serve(keeper: ClusterKeeper): void {
    const { nodeId, others } = this.#options;
    // Use the keeper's credentials, because they trust only the cluster's own CA. `this.credentials` could trust
    // another CA, if `--join` specifies one.
    const { credentials } = keeper;
    const connections = new Connections(this.#runtime, { clientId: nodeId, kind: 'node', credentials });
    this.#connections = connections;
    if (this.#isStopped) void connections.close();
    const callers = others.map((address) => ({ address: formatAddress(address), caller: connections.to(address) }));
    this.#exchange = new TokenExchange(
      keeper,
      callers,
      () => readKeyCopy(this.#folder),
      () => this.#brokersMin(),
    );
    keeper.register(this.#server!, this.#exchange);
  }

  async #compare(digest: Uint8Array): Promise<taskd.CompareTokensResponse.$Properties> {
    const brokersMin = await this.#brokersMin();
    const tokens = this.#keeper?.tokens;
    const wallMs = this.#runtime.clock.wallMs();
    if (tokens === undefined) return { hasKeys: false, brokersMin, wallMs };
    const { all } = tokens;
    await tokens.saved();
    const isSame = digestOf(all).equals(digest);
    return { hasKeys: true, isSame, tokens: isSame ? [] : writeCopies(all), brokersMin, wallMs };
  }

  /** The length of the shortest `--brokers` with which this broker can start. */
  async #brokersMin(): Promise<number> {
    const { dataFolder, others } = this.#options;
    return (await readBrokersFile(this.#runtime.files, dataFolder))?.count ?? others.length + 1;
  }

  async #store(request: taskd.StoreTokensRequest): Promise<taskd.Empty.$Properties> {
    const keeper = this.#keeper ?? (await this.#mutex.run(async () => this.#keeper ?? this.#becomeKeeper(request)));
    keeper.merge(readCopies(request.tokens));
    await keeper.tokens.saved();
    return {};
  }

  async #becomeKeeper({ authority, tokenKey, tokens }: taskd.StoreTokensRequest): Promise<ClusterKeeper> {
    if (authority === '') {
      const text = "this broker does not have the cluster's keys yet: it gets them once all brokers are running";
      throw new TaskdError(ErrorCode.NOT_READY, text, { retry: Retry.OTHER });
    }
    const { clock, logger } = this.#runtime;
    await storeKeyCopy(this.#folder, { authority, tokenKey }, readCopies(tokens));
    const keeper = await ClusterKeeper.open(this.#options.dataFolder, () => clock.wallMs(), logger, this.access);
    const { http } = this.#cluster as ClusterMember;
    if (http !== undefined) await keeper.serveHttp(http);
    if (this.#localAdmin !== undefined) await keeper.inviteLocalAdmin(...this.#localAdmin);
    this.#cluster = keeper;
    this.credentials.token = keeper.credentials.token;
    this.access.outOfService = undefined;
    this.#serve(keeper);
    logger.info({}, "this broker has received the cluster's keys");
    return keeper;
  }
}
