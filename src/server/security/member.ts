/**
 * A *member* is a server that joins an existing cluster, using a token with the `node` right. A *keeper* is a server
 * that has the cluster's keys. The member gets its certificate from a keeper, and also polls a keeper for revoked
 * tokens every few seconds.
 *
 * If no keeper can be reached, or none passes the TLS verification, the member keeps using its last certificate and
 * revocation list. If the member has a data folder, both survive a restart.
 */

import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { LoggedReasons } from '../../base/logged-reasons.js';
import { isStaleSignIn } from '../../base/sign-in-ids.js';
import { isTokenRefused, isUnverifiedServer } from '../../base/unverified.js';
import type { ClusterEntry } from '../../discovery/connection-string.js';
import { type ClientIdentity, dial } from '../../net/rpc/connection.js';
import { joinCluster, listRevocations, type Method } from '../../net/wire/methods.js';
import type { Credentials } from '../../runtime/net.js';
import { formatAddress, type TlsIdentity } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';
import { authorityHash, isRenewalDue, lacksHost, newServerKey } from './authority.js';
import type { HttpEntry } from './http-entry.js';
import { identityIn, optionalWrite, SecurityFolder, textOfIdentity } from './security-folder.js';
import { TokenCheck } from './tokens.js';

const dialMs = 3_000;
const retryMs = 1_000;

/** What a member has after joining: its TLS identity, the cluster's name, and the public key that verifies tokens. */
export interface Admission {
  readonly identity: TlsIdentity;
  readonly cluster: string;
  readonly tokenKey: string;
}

export class ClusterMember {
  readonly access: TokenCheck;
  readonly credentials: Credentials;
  readonly http: HttpEntry | undefined;
  identity: TlsIdentity;
  readonly #runtime: Runtime;
  readonly #entry: ClusterEntry;
  readonly #nodeId: string;
  readonly #folder: SecurityFolder | undefined;
  #polls = 0;

  private constructor(
    runtime: Runtime,
    entry: ClusterEntry & { readonly credentials: Credentials },
    nodeId: string,
    folder: SecurityFolder | undefined,
    { identity, cluster, tokenKey }: Admission,
    http: HttpEntry | undefined,
  ) {
    this.http = http;
    this.#runtime = runtime;
    this.#entry = entry;
    this.#nodeId = nodeId;
    this.#folder = folder;
    // Also trust the cluster's own CA, so that peers are accepted even if the connection string specifies a different
    // CA.
    this.credentials = { ...entry.credentials, clusterAuthority: authorityHash(identity.certificate) };
    this.identity = identity;
    this.access = new TokenCheck(cluster, tokenKey, () => runtime.clock.wallMs());
  }

  /**
   * Joins the cluster by asking a keeper for a certificate. Stores the certificate in `dataFolder`, if that is given.
   *
   * - If no keeper answers, uses the certificate stored by an earlier start. If there is none, retries until a keeper
   *   answers.
   * - If the keeper fails the TLS verification, uses the stored certificate. Rejects if there is none, or if it belongs
   *   to another cluster.
   * - If the keeper refuses the token, rejects.
   */
  static async join(
    runtime: Runtime,
    entry: ClusterEntry,
    nodeId: string,
    dataFolder: string | undefined,
    http?: HttpEntry,
  ): Promise<ClusterMember> {
    const { credentials } = entry;
    if (credentials === undefined) {
      throw new TaskdError(
        ErrorCode.INVALID,
        '--join needs a connection string (taskd://…) with a node token: "taskctl tokens add NAME --node" prints one',
      );
    }
    const folder = dataFolder === undefined ? undefined : new SecurityFolder(dataFolder);
    const stored = await keptAdmission(folder);
    // Ignore an admission from before the cluster's keys were replaced. With it, the old tokens would be accepted.
    const kept = stored !== undefined && isOfCluster(stored, credentials) ? stored : undefined;
    const logged = new LoggedReasons();
    const create = async (admission: Admission): Promise<ClusterMember> => {
      const member = new ClusterMember(runtime, { ...entry, credentials }, nodeId, folder, admission, http);
      member.access.revoked = new Set((await folder?.read('revoked'))?.split('\n').filter(Boolean));
      return member;
    };
    for (;;) {
      try {
        const admission = await ask(runtime, { ...entry, credentials }, nodeId, http);
        if (folder !== undefined) await optionalWrite(runtime.logger, keep(folder, admission));
        return await create(admission);
      } catch (error) {
        if (isUnverifiedServer(error) && kept !== undefined) {
          runtime.logger.warn(
            { reason: (error as TaskdError).message },
            "the server with the cluster's keys could not be verified: using the certificate from the last start",
          );
          return create(kept);
        }
        const { NOT_SENT, CONNECTION_LOST, DEADLINE, DRAINING } = ErrorCode;
        if (!isTaskdError(error, NOT_SENT, CONNECTION_LOST, DEADLINE, DRAINING)) throw error;
        if (kept !== undefined) {
          runtime.logger.warn(
            { reason: loggedText(error) },
            "no server with the cluster's keys answers: using the certificate from the last start",
          );
          return create(kept);
        }
        const servers = entry.servers.map(formatAddress).join(', ');
        if (logged.add(error.message))
          runtime.logger.warn(
            { servers, error: loggedText(error) },
            "waiting for a server with the cluster's keys, to get a certificate: is it running? If the keys are lost, start one server without TASKD_JOIN and --join",
          );
        await elapse(runtime.clock, retryMs);
      }
    }
  }

  /**
   * Replaces this server's certificate if it expires soon or lacks a host, and returns the new identity. Returns undefined if no
   * renewal is due. Rejects if no keeper can be reached.
   */
  async renewed(): Promise<TlsIdentity | undefined> {
    const { clock } = this.#runtime;
    const { certificate } = this.identity;
    const wantsHosts = this.http !== undefined && lacksHost(certificate, this.http.hosts);
    if (!wantsHosts && !isRenewalDue(certificate, clock.wallMs())) return undefined;
    const { credentials } = this;
    const admission = await ask(this.#runtime, { ...this.#entry, credentials }, this.#nodeId, this.http);
    if (this.#folder !== undefined) await optionalWrite(this.#runtime.logger, keep(this.#folder, admission));
    this.identity = admission.identity;
    return this.identity;
  }

  /**
   * Updates the list of revoked tokens. Rejects if no keeper can be reached. If a keeper refuses this server's own
   * token, this server can no longer learn of revocations. It then refuses every token, until a later update succeeds.
   */
  async refresh(): Promise<void> {
    // A keeper that is cut off from the others can lack some revocations. So start each poll with a different keeper,
    // and drop no entry from this server's list, except for sessions that expired long ago.
    const { servers } = this.#entry;
    const first = this.#polls++ % servers.length;
    const entry = { servers: [...servers.slice(first), ...servers.slice(0, first)], credentials: this.credentials };
    const { ids } = await callKeeper(this.#runtime, entry, this.#nodeId, listRevocations, {}).catch(
      (error: unknown) => {
        if (!isTaskdError(error) || !isTokenRefused(error)) throw error;
        const remedy = 'restart it with a new connection string in --join';
        this.access.outOfService = `the server ${this.#nodeId} is out of service, because its node token is no longer valid: ${remedy}`;
        throw new TaskdError(error.code, this.access.outOfService, { cause: error });
      },
    );
    this.access.outOfService = undefined;
    const nowMs = this.#runtime.clock.wallMs();
    this.access.revoked = new Set([...[...this.access.revoked].filter((id) => !isStaleSignIn(id, nowMs)), ...ids]);
    const text = [...this.access.revoked].join('\n');
    if (text === ((await this.#folder?.read('revoked')) ?? '')) return;
    // Persist the list, so that tokens stay revoked if this server restarts while no keeper answers.
    await this.#folder?.write('revoked', text);
  }
}

/**
 * True if the admission's certificate was issued by the CA whose hash is in the connection string. Also true if the
 * connection string has no such hash.
 */
function isOfCluster({ identity }: Admission, { authority }: Credentials): boolean {
  return !authority?.startsWith('sha256:') || authority === authorityHash(identity.certificate);
}

async function ask(
  runtime: Runtime,
  entry: ClusterEntry & { readonly credentials: Credentials },
  nodeId: string,
  http: HttpEntry | undefined,
): Promise<Admission> {
  const { key, publicKey } = newServerKey();
  const { certificate, tokenKey, cluster } = await callKeeper(runtime, entry, nodeId, joinCluster, {
    nodeId,
    publicKey,
    hosts: [...(http?.hosts ?? [])],
  });
  return { identity: { certificate, key }, tokenKey, cluster };
}

/** Sends a request to a keeper. To find one, tries each address in the connection string. */
async function callKeeper<Q, A, QIn, AIn>(
  runtime: Runtime,
  { servers, credentials }: ClusterEntry,
  nodeId: string,
  method: Method<Q, A, QIn, AIn>,
  request: QIn,
): Promise<A> {
  const self: ClientIdentity = { clientId: nodeId, kind: 'node', credentials };
  let failure: unknown;
  for (const server of servers) {
    try {
      const connection = await dial(runtime, server, self, dialMs);
      try {
        const { message } = await connection.call(method, request, { deadlineMs: dialMs });
        return message;
      } finally {
        connection.close();
      }
    } catch (error) {
      if (isTokenRefused(error)) throw error;
      // Continue with the next address, and remember one error to report if all fail. Prefer a failed TLS verification,
      // which is the most useful. UNKNOWN_METHOD is the least useful: it only means that the server is not a keeper.
      if (isUnverifiedServer(failure)) continue;
      if (!isTaskdError(error, ErrorCode.UNKNOWN_METHOD) || failure === undefined) failure = error;
    }
  }
  if (!isTaskdError(failure, ErrorCode.UNKNOWN_METHOD)) throw failure;
  const text =
    "the --join connection string does not list the server that created the cluster: add that address, because only a server with the cluster's keys can admit others";
  throw new TaskdError(ErrorCode.NOT_FOUND, text, { cause: failure });
}

const separator = '\n\n';

/** The content of a member's `token-key.pem`. */
export function textOfTokenKey(cluster: string, tokenKey: string): string {
  return `${cluster}${separator}${tokenKey}`;
}

async function keep(folder: SecurityFolder, admission: Admission): Promise<void> {
  const { identity, cluster, tokenKey } = admission;
  const files = {
    'server.pem': textOfIdentity(identity),
    'token-key.pem': textOfTokenKey(cluster, tokenKey),
  } as const;
  if ((await keptAdmission(folder)) === undefined) return folder.create(files);
  await folder.write('token-key.pem', files['token-key.pem']);
  await folder.write('server.pem', files['server.pem']);
}

export async function keptAdmission(folder: SecurityFolder | undefined): Promise<Admission | undefined> {
  const server = await folder?.read('server.pem');
  const [cluster, tokenKey] = ((await folder?.read('token-key.pem')) ?? '').split(separator);
  if (server === undefined || cluster === undefined || tokenKey === undefined) return undefined;
  return { identity: identityIn(server), cluster, tokenKey };
}
