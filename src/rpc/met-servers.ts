/**
 * Remembers which server answered at each address. After containers restart, a cached address can belong to a server of
 * another cluster. Such a server is a *stranger*. Its address is treated as unreachable, so that callers look up the
 * intended server again.
 */
import { ErrorCode, Retry, TaskdError } from '../base/errors.js';
import { isUnverifiedServer } from '../base/unverified.js';
import { type Address, formatAddress } from '../runtime/net.js';

/** Resolves with true if the name servers say that no server has this node id. Must not reject. */
export type StrangerTest = (nodeId: string) => Promise<boolean>;

export class MetServers {
  /** Node ids by address. */
  readonly #ids = new Map<string, string>();
  /** Only for connections without TLS. With TLS, the certificate proves that a server belongs to the cluster. */
  isStranger: StrangerTest | undefined;

  note(address: Address, nodeId: string): void {
    this.#ids.set(formatAddress(address), nodeId);
  }

  /**
   * Runs `isStranger` if the node id at this address has changed, and rejects if the server is a stranger. Returns
   * undefined if no check is needed.
   */
  check(address: Address, nodeId: string): Promise<void> | undefined {
    const before = this.#ids.get(formatAddress(address)) ?? nodeId;
    if (before === nodeId) return undefined;
    return this.isStranger?.(nodeId).then((isStranger) => {
      if (!isStranger) return;
      const text = `${nodeId} answers in place of ${before}, but is not registered: it may belong to another cluster`;
      throw new TaskdError(ErrorCode.NOT_SENT, text, { retry: Retry.OTHER });
    });
  }

  /**
   * Makes a certificate verification error retriable if any earlier connection has succeeded. That success shows that
   * our TLS settings are correct, so the address probably belongs to a stranger now.
   */
  dialError(error: Error): Error {
    if (this.#ids.size === 0 || !isUnverifiedServer(error)) return error;
    const { code, message, hint } = error as TaskdError;
    return new TaskdError(code, message, { hint, retry: Retry.OTHER, cause: error });
  }
}
