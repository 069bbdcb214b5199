/**
 * A *keeper* is a server that holds the CA key and the token signing key. It issues certificates to servers that join,
 * and it issues and revokes tokens.
 *
 * The server that created the cluster is a keeper, and so is every replicated broker (see broker-keys.ts). On Kafka,
 * every server started with `--keys` is a keeper.
 */
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { type Logger, silentLogger } from '../../base/logger.js';
import { latestMs } from '../../base/typed-numbers.js';
import { formatConnectionString } from '../../discovery/connection-string.js';
import { type Peer, replyWith, type ServiceRegistry } from '../../net/rpc/service.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import {
  beginSession,
  endSessions,
  issueLink,
  issueToken,
  joinCluster,
  listRevocations,
  listSessions,
  listTokens,
  locateKeys,
  revokeToken,
} from '../../net/wire/methods.js';
import type { Address, Credentials, TlsIdentity } from '../../runtime/net.js';
import {
  authorityHash,
  createAuthority,
  hostsMax,
  isCertifiable,
  isOnlyTooLong,
  isRenewalDue,
  issueCertificate,
  issuedMs,
  lacksHost,
  newServerKey,
} from './authority.js';
import { type HttpEntry, httpString } from './http-entry.js';
import { type ChangedBy, IssuedTokens, TokenFile, type TokenStore } from './issued-tokens.js';
import { identityIn, optionalWrite, SecurityFolder, textOfIdentity } from './security-folder.js';
import { Sessions } from './sessions.js';
import { viewOf } from './token-copies.js';
import type { IssuedToken } from './tokens.js';
import { checkGrant, checkName, newTokenKey, publicTokenKey, TokenCheck, TokenIssuer } from './tokens.js';

/** The private keys of a cluster. */
export interface ClusterKeys {
  readonly authority: TlsIdentity;
  readonly tokenKey: string;
}

/** Keeps this server's token list in sync with the copies on the other replicated brokers. */
export interface TokenCopies {
  /** Fetches the other copies. Resolves once this server's list has all acknowledged changes. */
  gather(): Promise<void>;
  /** Replicates this server's list. Resolves once its changes would survive the loss of this server's disk. */
  spread(): Promise<void>;
}

export class ClusterKeeper {
  readonly access: TokenCheck;
  readonly tokens: IssuedTokens;
  /** The credentials that this process uses when it connects to a server of the cluster. */
  readonly credentials: Credentials;
  /** True if the cluster had issued no token when this process started. */
  readonly isNew: boolean;
  identity: TlsIdentity;
  readonly #folder: SecurityFolder;
  readonly #authority: TlsIdentity;
  readonly #cluster: string;
  readonly #tokenKey: string;
  readonly #issuer: TokenIssuer;
  readonly #now: () => number;
  readonly #logger: Logger;
  #http: HttpEntry | undefined;

  private constructor(fields: {
    folder: SecurityFolder;
    authority: TlsIdentity;
    identity: TlsIdentity;
    tokenKey: string;
    tokens: IssuedTokens;
    own: string;
    issuer: TokenIssuer;
    hash: string;
    isNew: boolean;
    now: () => number;
    logger: Logger;
    access: TokenCheck | undefined;
  }) {
    this.#folder = fields.folder;
    this.#authority = fields.authority;
    this.identity = fields.identity;
    this.#cluster = clusterName(fields.hash);
    this.#tokenKey = publicTokenKey(fields.tokenKey);
    this.#issuer = fields.issuer;
    this.tokens = fields.tokens;
    this.#now = fields.now;
    this.#logger = fields.logger;
    this.isNew = fields.isNew;
    this.credentials = { token: fields.own, authority: fields.hash };
    this.access = fields.access ?? new TokenCheck(this.#cluster, this.#tokenKey, fields.now);
    this.#applyRevocations();
  }

  /**
   * Opens the keys in the data folder, or creates them if there are none. A member that becomes a keeper passes its
   * existing token checker as `access`, and the keeper reuses it.
   */
  static async open(
    dataFolder: string,
    now: () => number,
    logger: Logger = silentLogger,
    access?: TokenCheck,
  ): Promise<ClusterKeeper> {
    const folder = new SecurityFolder(dataFolder);
    if ((await folder.read('authority.pem')) === undefined) {
      const authority = await createAuthority(now());
      await folder.create({
        'authority.pem': textOfIdentity(authority),
        'server.pem': textOfIdentity(await newIdentity(authority, now())),
        'token-key.pem': newTokenKey(),
      });
    }
    const authority = identityIn((await folder.read('authority.pem')) ?? '');
    // An operator may delete server.pem to replace the server's key.
    const kept = await folder.read('server.pem');
    const identity = kept === undefined ? await newIdentity(authority, now()) : identityIn(kept);
    if (kept === undefined) await optionalWrite(logger, folder.write('server.pem', textOfIdentity(identity)));
    const tokenKey = (await folder.read('token-key.pem')) ?? '';
    const store = await TokenFile.open(folder);
    const isNew = store.tokens.length === 0;
    return ClusterKeeper.#create(folder, { authority, tokenKey }, identity, store, isNew, now, logger, access);
  }

  /** Creates a keeper on Kafka, where several servers share the keys and the token store. */
  static async shared(
    dataFolder: string,
    keys: ClusterKeys,
    store: TokenStore,
    isNew: boolean,
    now: () => number,
    logger: Logger,
  ): Promise<ClusterKeeper> {
    const folder = new SecurityFolder(dataFolder);
    await folder.ensure();
    return ClusterKeeper.#create(folder, keys, await newIdentity(keys.authority, now()), store, isNew, now, logger);
  }

  static async #create(
    folder: SecurityFolder,
    { authority, tokenKey }: ClusterKeys,
    identity: TlsIdentity,
    store: TokenStore,
    isNew: boolean,
    now: () => number,
    logger: Logger,
    access?: TokenCheck,
  ): Promise<ClusterKeeper> {
    const hash = authorityHash(authority.certificate);
    const issuer = new TokenIssuer(clusterName(hash), tokenKey);
    const { token: own } = await issuer.issue('this server', ['node'], now());
    const tokens = new IssuedTokens(store);
    const keeper = new ClusterKeeper({
      folder,
      authority,
      identity,
      tokenKey,
      tokens,
      own,
      issuer,
      hash,
      isNew,
      now,
      logger,
      access,
    });
    // Nothing confirms the clock yet. A certificate that is valid for too long is left to the periodic renewal.
    await keeper.renewed(async () => false);
    return keeper;
  }

  /**
   * Replaces this server's certificate if it expires soon, and returns the new one. Also replaces a certificate that is
   * valid for too long, unless `isRightTime` resolves with false for the time on this server's clock.
   */
  async renewed(isRightTime?: (nowMs: number) => Promise<boolean>): Promise<TlsIdentity | undefined> {
    const { certificate } = this.identity;
    const nowMs = this.#now();
    if (!isRenewalDue(certificate, nowMs)) return undefined;
    if (isOnlyTooLong(certificate, nowMs) && (await isRightTime?.(nowMs)) === false) return undefined;
    return this.#replaceIdentity(nowMs);
  }

  /** Sets the address for HTTP strings. Replaces this server's certificate if it lacks one of the hosts. */
  async serveHttp(http: HttpEntry): Promise<void> {
    this.#http = http;
    const { certificate } = this.identity;
    if (lacksHost(certificate, http.hosts)) await this.#replaceIdentity(Math.max(this.#now(), issuedMs(certificate)));
  }

  /** The token with this server's HTTP address. Undefined if it has none. */
  httpString(token: string): string | undefined {
    return this.#http && httpString(this.#http, token, this.#authority.certificate);
  }

  async #replaceIdentity(nowMs: number): Promise<TlsIdentity> {
    const identity = await newIdentity(this.#authority, nowMs, this.#http?.hosts);
    await optionalWrite(this.#logger, this.#folder.write('server.pem', textOfIdentity(identity)));
    this.identity = identity;
    return this.identity;
  }

  /** A revocation can be scheduled for a later time. This method applies and saves the revocations that are now due. */
  async refresh(): Promise<void> {
    this.#applyRevocations();
    await this.tokens.settle(this.#now());
  }

  /** Merges another broker's token list. Revocations in the list apply immediately, even if they can't be saved. */
  merge(tokens: readonly IssuedToken[]): void {
    if (this.tokens.merge(tokens, this.#now())) this.#applyRevocations();
  }

  /** Issues a token and returns a connection string that contains it. */
  async invite(servers: Address | readonly Address[], name: string, rights: readonly string[]): Promise<string> {
    const { token } = await this.#issue(name, rights, undefined);
    return formatConnectionString({ servers: [servers].flat(), credentials: { ...this.credentials, token } });
  }

  /**
   * Writes an admin connection string to the file `security/admin`, for `taskctl` on this machine. A failed write only
   * causes a warning, because a connection string in that file from an earlier start is still valid.
   */
  async inviteLocalAdmin(server: Address, others: readonly Address[] = []): Promise<void> {
    const { token } = await this.#issuer.issue('local administrator', ['admin'], this.#now());
    const text = formatConnectionString({ servers: [server, ...others], credentials: { ...this.credentials, token } });
    await optionalWrite(this.#logger, this.#folder.write('admin', `${text}\n`));
  }

  /** Writes the string with which other brokers join to `security/join`. Like that in `admin`, its token is not listed. */
  async inviteBrokers(servers: readonly Address[]): Promise<void> {
    const { token } = await this.#issuer.issue('joining broker', ['node'], this.#now());
    const text = formatConnectionString({ servers, credentials: { ...this.credentials, token } });
    await optionalWrite(this.#logger, this.#folder.write('join', `${text}\n`));
  }

  /** Registers the RPC handlers. Only a replicated broker has `copies`. */
  register(server: ServiceRegistry, copies?: TokenCopies): void {
    const read = async <T>(work: () => T | Promise<T>): Promise<T> => {
      await copies?.gather();
      return work();
    };
    const change = async <T>(work: () => Promise<T>): Promise<T> => {
      const result = await read(work);
      await copies?.spread();
      return result;
    };
    server.onCall(joinCluster, (request, call) =>
      replyWith(call, this.#join(request.nodeId, Buffer.from(request.publicKey), request.hosts)),
    );
    server.onCall(issueToken, ({ name, rights, expiresMs }, call) => {
      replyWith(
        call,
        change(() => this.#issue(name, rights, expiresMs === 0 ? undefined : expiresMs, call.peer)).then(
          ({ token, issued }) => ({
            token,
            view: viewOf(issued),
            httpString: this.httpString(token) ?? '',
          }),
        ),
      );
    });
    server.onCall(listTokens, ({ forAudit }, call) =>
      replyWith(
        call,
        read(() => ({
          tokens: (forAudit ? this.tokens.all.filter(({ changes }) => changes) : this.tokens.listed(this.#now())).map(
            viewOf,
          ),
        })),
      ),
    );
    server.onCall(revokeToken, ({ token, afterMs }, call) =>
      replyWith(
        call,
        change(() => this.#revoke(token, afterMs, call.peer)),
      ),
    );
    const sessions = new Sessions(this.tokens, this.#issuer, this.access, this.#now);
    server.onCall(beginSession, (request, call) => {
      const begun = change(() => sessions.begin(request));
      replyWith(
        call,
        begun.then(({ secret, issued }) => ({ token: secret, view: viewOf(issued) })),
      );
    });
    server.onCall(issueLink, ({ name, rights }, call) => {
      const consoleUrl = this.#http === undefined ? '' : `${this.#http.url}/`;
      const link = change(() => sessions.issueLink(name, rights, changedBy(call.peer, this.#now())));
      replyWith(
        call,
        link.then(({ secret, issued }) => ({ secret, view: viewOf(issued), consoleUrl })),
      );
    });
    server.onCall(listSessions, (_, call) =>
      replyWith(
        call,
        read(() => ({ tokens: sessions.list().map(viewOf) })),
      ),
    );
    server.onCall(endSessions, ({ token }, call) => {
      const ended = change(() => sessions.end(token).finally(() => this.#applyRevocations()));
      replyWith(
        call,
        ended.then((list) => ({ tokens: list.map(viewOf) })),
      );
    });
    server.onCall(locateKeys, (_, call) => call.reply({ dataFolder: this.#folder.dataFolder }));
    server.onCall(listRevocations, (_, call) => call.reply({ ids: this.tokens.revoked(this.#now()) }));
  }

  #applyRevocations(): void {
    this.access.revoked = new Set(this.tokens.revoked(this.#now()));
  }

  async #join(
    nodeId: string,
    publicKey: Uint8Array,
    hosts: readonly string[],
  ): Promise<taskd.JoinResponse.$Properties> {
    checkName(nodeId);
    if (hosts.length > hostsMax || !hosts.every(isCertifiable)) {
      throw new TaskdError(ErrorCode.INVALID, `a certificate can have up to ${hostsMax} host names and IP addresses`);
    }
    // If this clock is behind, the new certificate must still last as long as the one that the caller has verified.
    const nowMs = Math.max(this.#now(), issuedMs(this.identity.certificate));
    const certificate = await issueCertificate(this.#authority, nodeId, publicKey, nowMs, hosts);
    return { certificate, tokenKey: this.#tokenKey, cluster: this.#cluster };
  }

  async #issue(
    name: string,
    rights: readonly string[],
    expiresMs: number | undefined,
    caller?: Peer,
  ): Promise<{ token: string; issued: IssuedToken }> {
    checkGrant(name, rights);
    const now = this.#now();
    if (expiresMs !== undefined && expiresMs <= now) {
      throw new TaskdError(ErrorCode.INVALID, "the token's expiry time has already passed: choose a later time");
    }
    if (expiresMs !== undefined && expiresMs > latestMs) {
      throw invalid('the token would expire after the year 9999: give it a shorter lifetime, or none');
    }
    const { token, claims } = await this.#issuer.issue(name, rights, now, expiresMs);
    return { token, issued: await this.tokens.add(claims, now, changedBy(caller, now)) };
  }

  async #revoke(idOrName: string, afterMs: number, caller: Peer): Promise<taskd.RevokeTokenResponse.$Properties> {
    const now = this.#now();
    if (now + afterMs > latestMs) throw invalid('the token would be revoked after the year 9999: give a shorter delay');
    const revoked = await this.tokens.revoke(idOrName, now + afterMs, changedBy(caller, now));
    await this.refresh();
    return { tokens: revoked.map(viewOf) };
  }
}

function changedBy(caller: Peer | undefined, timeMs: number): ChangedBy | undefined {
  const principal = caller?.principal;
  return principal && { timeMs, who: principal.name, tokenId: principal.id };
}

/** Returns the cluster's name, which is the issuer (`iss`) of its tokens. `authority` is the hash of the CA's key. */
function clusterName(authority: string): string {
  return authority.slice(-16);
}

async function newIdentity(authority: TlsIdentity, nowMs: number, hosts?: readonly string[]): Promise<TlsIdentity> {
  const { key, publicKey } = newServerKey();
  return { certificate: await issueCertificate(authority, 'taskd', publicKey, nowMs, hosts), key };
}
