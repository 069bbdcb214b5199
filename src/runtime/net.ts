import type { TaskdError } from '../base/errors.js';
import type { Piece, RegionStats } from './file-region.js';

/** Where a process accepts connections. */
export interface Address {
  /** A host name or an IP address. */
  readonly host: string;
  /** The number of the TCP port. */
  readonly port: number;
}

/** Callbacks of a connection. They run in their own turn of the event loop, never during a call to the connection. */
export interface ConnectionEvents {
  /**
   * Bytes arrived. `chunk` is a view of the connection's buffer, so its bytes change later. It is valid only during
   * this callback and the promise continuations that run directly after it.
   */
  data(chunk: Uint8Array): void;
  /**
   * The peer has sent its FIN: it sends nothing more, but may still read. If the peer has fully closed its socket, this
   * side finds out only when a later write fails.
   */
  end(): void;
  /**
   * Bytes were sent, so `queuedBytes` has decreased. Always called when the send queue becomes empty. It can also be
   * called while the queue still has bytes.
   */
  drained(): void;
  /**
   * The connection is closed. No callback follows. `error` is set if the peer or the network broke the connection. It
   * is undefined if both sides have called `end`, or if this side has called `reset`.
   */
  closed(error: Error | undefined): void;
}

/**
 * A TCP connection without Nagle's algorithm. After the peer's FIN, this side can still send. The send queue has no
 * limit, so writers must watch `queuedBytes`.
 */
export interface Connection {
  readonly local: Address;
  readonly remote: Address;
  /** True if TLS protects the bytes. */
  readonly isEncrypted?: boolean;
  /** Bytes written that the kernel has not accepted yet. */
  readonly queuedBytes: number;
  /** The part of `queuedBytes` that is still in files and takes no memory. Undefined means 0. */
  readonly queuedFileBytes?: number;
  /** Call this once, in the same event-loop turn in which you get the connection from `dial` or `listen`. */
  start(events: ConnectionEvents): void;
  /**
   * Queues `pieces` for sending. The caller must not change their bytes any more.
   *
   * A piece can also be a region of a file. The connection releases the region after sending it. If the file can't be
   * read, or ends before the region does, the connection is reset, because the peer would wait for the missing bytes.
   *
   * After `end`, `reset` or `closed`, this method sends nothing, but it still releases the regions.
   */
  write(pieces: readonly Piece[]): void;
  /** Sends everything queued, then FIN. Reading continues. */
  end(): void;
  /** Resets the connection (RST) and drops everything queued. `closed` follows. */
  reset(): void;
  /**
   * Stops reading until `resume`. Meanwhile the callbacks `data` and `end` are not called, and a reset by the peer may
   * be noticed late.
   */
  pause(): void;
  resume(): void;
}

/** The two addresses of a connection. */
export type Ends = Pick<Connection, 'local' | 'remote'>;

/** Decides by the account that owns the other end of a connection within this machine. */
export interface AccountCheck {
  /** Resolves with undefined if the connection is admitted. Never rejects. Ask only once for each connection. */
  refusal(ends: Ends): Promise<TaskdError | undefined>;
}

export interface Listener {
  /** The address on which the listener listens. If port 0 was requested, it contains the port that the system chose. */
  readonly address: Address;
  /** Replaces the certificate for new connections. Only for a listener that was created with a certificate. */
  renew?(identity: ServerIdentity): void;
  /** Stops accepting. Accepted connections stay open. */
  close(): Promise<void>;
}

/**
 * The identity of a server, in PEM format. `certificate` contains the server's certificate, followed by the certificate
 * of the authority that signed it. `key` is the server's private key.
 */
export interface TlsIdentity {
  readonly certificate: string;
  readonly key: string;
}

/** The certificates and keys that a server uses to prove its identity. */
export interface ServerIdentity extends TlsIdentity {
  /**
   * The operator's own certificate (`--tls-cert`), if any. A server then has two certificates:
   *
   * - The inherited field `certificate` is signed by the cluster's certificate authority. It is presented to clients
   *   that trust that authority.
   * - `own` is presented to all other clients. If `own` is undefined, they get `certificate` too.
   */
  readonly own?: TlsIdentity | undefined;
}

/** How a client checks the certificate of a server. */
export interface TlsTrust {
  /**
   * The authority that must have signed the server's certificate:
   *
   * - `sha256:` and a hash: the cluster's authority, whose public key has this hash. The host name doesn't matter.
   * - The path of a PEM file: any authority in that file. The certificate must match the host name.
   * - Undefined: any authority that Node.js trusts. The certificate must match the host name.
   */
  readonly authority: string | undefined;
  /**
   * The hash of the public key of the cluster's certificate authority. Servers report it in the RPC handshake (the
   * hello), and each handshake updates this field. If `authority` is a path or undefined, the client also accepts
   * certificates that the cluster's authority has signed. If `authority` is a hash, this field is ignored.
   */
  clusterAuthority?: string;
}

/** What a client needs to connect to a server that requires TLS and a token. */
export interface Credentials extends TlsTrust {
  readonly token: string;
}

/** The network. `dial` and `listen` reject with a `NetError`. */
export interface Net {
  /** True if connections are handles of this process, which keep it alive. */
  readonly hasHandles?: boolean;
  /**
   * Listens on `address`. With `identity`, the listener accepts both TLS and plaintext connections.
   * `Connection.isEncrypted` tells them apart.
   */
  listen(address: Address, accept: (connection: Connection) => void, identity?: ServerIdentity): Promise<Listener>;
  /**
   * Connects within `timeoutMs`. With `trust`, the connection uses TLS, and `dial` rejects with a `TaskdError`
   * UNAUTHENTICATED if the server has the wrong certificate. Aborting `signal` ends the attempt. Abort it only while
   * the connection is not in use yet.
   */
  dial(address: Address, timeoutMs: number, trust?: TlsTrust, signal?: AbortSignal): Promise<Connection>;
  readonly regions: RegionStats;
}

export type NetErrorCode =
  'ECONNREFUSED' | 'ECONNRESET' | 'ETIMEDOUT' | 'EADDRINUSE' | 'EACCES' | 'ENOTFOUND' | 'OTHER';

export class NetError extends Error {
  override readonly name = 'NetError';
  readonly code: NetErrorCode;

  constructor(code: NetErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
  }
}

/** `host:port`, with brackets around an IPv6 host. */
export function formatAddress(address: Address): string {
  return address.host.includes(':') ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}

/** Parses `host:port` or `[v6]:port`. Returns undefined for anything else. */
export function parseAddress(text: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]@]+)):(\d{1,5})$/.exec(text);
  if (match === null) return undefined;
  const port = Number(match[3]);
  return port > 65_535 ? undefined : { host: (match[1] ?? match[2])!, port };
}

/** True for 127.0.0.0/8, ::1 and `localhost`. Without authentication, servers listen only on these addresses. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127(?:\.\d{1,3}){3}$/.test(host);
}

/** Returns an address as normalized text, so that different spellings of it compare equal. */
export function plainAddress({ host, port }: Address): string {
  return formatAddress({ host: host === 'localhost' ? '127.0.0.1' : host.toLowerCase(), port });
}
