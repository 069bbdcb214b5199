/**
 * Connects over TLS 1.3, and checks the server in one of two ways.
 *
 * By the cluster's certificate authority (CA): a client knows only the hash of the authority's key, but TLS
 * verification needs the authority's certificate. So the client first connects without verification, only to receive
 * the server's certificate chain. It keeps the certificate whose key has that hash, and disconnects. All later
 * connections are checked against this certificate. `kubeadm join` works in the same way.
 *
 * By host name, as browsers do: this is for servers whose certificate was supplied by the operator. Once the client has
 * verified one server by its host name, that server sends the key hash of the cluster's authority. The client then
 * verifies the other servers by the cluster's authority, as described above.
 */

import { createHash, type X509Certificate } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import * as tls from 'node:tls';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { unverifiedServer } from '../../base/unverified.js';
import { type Address, formatAddress, type TlsTrust } from '../net.js';
import { toNetError } from './node-net-error.js';
import { readPem } from './pem.js';
import { clearTimeout, setTimeout } from './real-timers.js';

/** Both sides must negotiate this ALPN protocol, so that a client never talks to another kind of TLS server. */
export const alpnProtocols: string[] = ['taskd/1'];

/**
 * Clients ask for this server name (SNI) to get the certificate that the cluster's authority has signed. The name is
 * reserved (RFC 2606), so it can't clash with a real host.
 */
export const clusterServerName = 'cluster.taskd.invalid';

/**
 * After rejecting a server's certificate, a client reconnects once with this server name, so that the server can log
 * the rejection.
 */
export const refusedServerName = 'refused.taskd.invalid';

/** Cache of CA certificates, keyed by public key hash. */
const authorities = new Map<string, string>();

/** Returns `sha256:` followed by the hash of a certificate's public key, as in `kubeadm join`. */
export function keyHash(certificate: X509Certificate): string {
  const key = certificate.publicKey.export({ type: 'spki', format: 'der' });
  return `sha256:${createHash('sha256').update(key).digest('hex')}`;
}

/**
 * Resolves with a socket after authenticating its server. `open` must return a new connected socket; it may be called
 * several times.
 */
export async function connectTls(
  address: Address,
  trust: TlsTrust,
  open: () => Promise<Socket>,
  timeoutMs: number,
): Promise<tls.TLSSocket> {
  try {
    return await connectTrusted(address, trust, open, timeoutMs);
  } catch (error) {
    if (isTaskdError(error, ErrorCode.UNAUTHENTICATED)) {
      const options = { servername: refusedServerName, rejectUnauthorized: false };
      await open()
        .then((socket) => handshake(address, socket, options, timeoutMs))
        .then(leave, () => {});
    }
    throw error;
  }
}

async function connectTrusted(
  address: Address,
  trust: TlsTrust,
  open: () => Promise<Socket>,
  timeoutMs: number,
): Promise<tls.TLSSocket> {
  const { authority, clusterAuthority } = trust;
  if (authority?.startsWith('sha256:')) return connectPinned(address, authority, open, timeoutMs);
  if (clusterAuthority !== undefined) {
    try {
      return await connectPinned(address, clusterAuthority, open, timeoutMs);
    } catch (error) {
      // Fall back to host name verification, since a TLS-terminating proxy doesn't have the cluster's certificate.
      if (!isTaskdError(error, ErrorCode.UNAUTHENTICATED)) throw error;
    }
  }
  const ca = authority === undefined ? {} : { ca: await authoritiesIn(authority) };
  // SNI doesn't allow IP addresses. Pass them as `host`, so that they are still checked against the certificate.
  const name = isIP(address.host) === 0 ? { servername: address.host } : { host: address.host };
  return handshake(address, await open(), { ...ca, ...name }, timeoutMs);
}

async function authoritiesIn(path: string): Promise<string[]> {
  try {
    const { certificates } = await readPem(path);
    if (certificates.length > 0) return certificates.map(String);
    throw new Error(`${path} has no certificate: give the path of the authority's certificate`);
  } catch (error) {
    const text = `the authorities in the connection string (ca=…) can't be used: ${(error as Error).message}`;
    throw unverifiedServer(text, error);
  }
}

async function connectPinned(
  address: Address,
  authority: string,
  open: () => Promise<Socket>,
  timeoutMs: number,
): Promise<tls.TLSSocket> {
  const servername = clusterServerName;
  let certificate = authorities.get(authority);
  if (certificate === undefined) {
    const socket = await handshake(address, await open(), { servername, rejectUnauthorized: false }, timeoutMs);
    certificate = authorityOf(socket, authority);
    leave(socket);
    if (certificate === undefined) throw foreign(address, 'its certificate was issued by a different authority');
    authorities.set(authority, certificate);
  }
  // Skip the host name check, because the authority signs certificates only for its own cluster's servers.
  const options = { servername, ca: [certificate], checkServerIdentity: () => undefined };
  return handshake(address, await open(), options, timeoutMs);
}

/** Closes a socket gracefully. `destroy` could discard the last handshake message before it is sent. */
function leave(socket: tls.TLSSocket): void {
  socket.on('error', () => {});
  socket.resume();
  socket.end();
}

function authorityOf(socket: tls.TLSSocket, authority: string): string | undefined {
  let certificate = socket.getPeerX509Certificate();
  for (let depth = 0; certificate !== undefined && depth < 10; depth++) {
    if (keyHash(certificate) === authority) return certificate.toString();
    certificate = certificate.issuerCertificate;
  }
  return undefined;
}

function handshake(
  address: Address,
  socket: Socket,
  options: tls.ConnectionOptions,
  timeoutMs: number,
): Promise<tls.TLSSocket> {
  return new Promise((resolve, reject) => {
    const secured = tls.connect({ ...options, socket, minVersion: 'TLSv1.3', ALPNProtocols: alpnProtocols });
    const timeout = setTimeout(() => {
      secured.destroy();
      const problem = `did not answer the TLS handshake within ${timeoutMs} ms`;
      reject(
        handshakeFailed(
          address,
          `${problem}: check the network and the server's load; ${withoutTls}`,
          ErrorCode.DEADLINE,
        ),
      );
    }, timeoutMs);
    secured.once('error', (error: NodeJS.ErrnoException) => {
      clearTimeout(timeout);
      reject(explain(address, error, options.ca !== undefined && options.servername !== clusterServerName));
    });
    const closed = (): void => {
      clearTimeout(timeout);
      reject(
        handshakeFailed(
          address,
          'did not finish the TLS handshake before the connection was closed',
          ErrorCode.CONNECTION_LOST,
        ),
      );
    };
    secured.once('close', closed);
    secured.once('secureConnect', () => {
      clearTimeout(timeout);
      secured.off('close', closed);
      secured.removeAllListeners('error');
      secured.pause();
      resolve(secured);
    });
  });
}

function explain(address: Address, error: NodeJS.ErrnoException, hasCaFile: boolean): Error {
  const { code = '' } = error;
  if (code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID') {
    const state = code === 'CERT_HAS_EXPIRED' ? 'has expired' : 'is not valid yet';
    return foreign(
      address,
      `its certificate ${state}`,
      'compare the clocks of both machines, or renew the certificate',
      error,
    );
  }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const names = certificateNames((error as { cert?: tls.PeerCertificate }).cert);
    return foreign(
      address,
      `its certificate is for ${names}, not for ${address.host}`,
      `use one of these names, or ${printed}`,
    );
  }
  // OpenSSL reports this code if the chain reaches a trusted certificate that is not a root.
  if (code === 'UNABLE_TO_GET_ISSUER_CERT') {
    const file = hasCaFile ? 'the file in ca=…' : "this client's list of trusted authorities";
    const why = `${file} has an intermediate authority of its certificate, but not the root`;
    return foreign(address, why, "add the root authority's certificate to it");
  }
  if (code.includes('SELF_SIGNED')) {
    const why = 'this client does not know the authority that signed its certificate';
    return foreign(address, why, `use ${printed}, with its ca=sha256:…, or name the authority's file with ca=FILE`);
  }
  if (code === 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' || code.startsWith('UNABLE_TO_GET_ISSUER')) {
    const why = 'this client does not know the authority that signed its certificate';
    return foreign(address, why, 'give the server a file with the whole chain, or set the authority with ca=FILE');
  }
  if (/CERT|SIGNATURE|ISSUER/.test(code)) return foreign(address, `its certificate is refused (${code})`);
  if (code === 'ECONNRESET') {
    const problem = `closed the connection, or does not speak TLS (${code}): ${withoutTls}`;
    return handshakeFailed(address, problem, ErrorCode.CONNECTION_LOST);
  }
  if (code.startsWith('ERR_SSL') || code === 'EPROTO')
    return handshakeFailed(address, `does not speak TLS (${code}): ${withoutTls}`);
  return toNetError(`connect to ${formatAddress(address)}`, error);
}

/** The names and addresses in a certificate, for error messages. */
function certificateNames(certificate: tls.PeerCertificate | undefined): string {
  const { subjectaltname = '', subject } = certificate ?? {};
  const names = subjectaltname.replace(/(?:DNS|IP Address):/g, '') || String(subject?.CN ?? 'no host');
  return names.length > 200 ? `${names.slice(0, 200)}…` : names;
}

const withoutTls = 'if it listens only on loopback, use host:port instead of a connection string';
const printed = 'the connection string that this cluster printed';

function foreign(address: Address, why: string, remedy = `use ${printed}`, cause?: unknown): TaskdError {
  return unverifiedServer(`${formatAddress(address)} could not be verified: ${why}; ${remedy}`, cause);
}

/** `interruption` becomes the code of the cause, by which callers know that another try may succeed. */
function handshakeFailed(address: Address, problem: string, interruption?: ErrorCode): TaskdError {
  const text = `${formatAddress(address)} ${problem}`;
  const cause = interruption === undefined ? undefined : new TaskdError(interruption, text);
  return new TaskdError(ErrorCode.NOT_SENT, text, { retry: Retry.OTHER, cause });
}
