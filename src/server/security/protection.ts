/** Manages a server's certificates and token checks while it runs. Used for servers that other hosts can reach. */

import type { MetricSet } from '../../base/counters.js';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { LoggedReasons } from '../../base/logged-reasons.js';
import { dayMs } from '../../base/typed-numbers.js';
import { isUnverifiedServer } from '../../base/unverified.js';
import type { HealthProblem } from '../../model/health-problem.js';
import type { AccessControl } from '../../net/rpc/access.js';
import type { ServiceRegistry } from '../../net/rpc/service.js';
import type { Timer } from '../../runtime/clock.js';
import type { Address, Credentials, ServerIdentity } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { authorityHash, validToMs } from './authority.js';
import { BrokerKeys } from './broker-keys.js';
import { ClusterKeeper } from './keeper.js';
import { ClusterMember } from './member.js';
import type { OwnCertificate } from './own-certificate.js';
import { isEveryAddress } from './reachable.js';

/** Interval between renewal checks. Kept short, because a clock correction can make a certificate expire suddenly. */
const renewalCheckMs = 5_000;
/** Interval between updates of the list of revoked tokens. */
const refreshMs = 2_000;
/** Interval for reloading the certificate and key that the operator supplied (`--tls-cert`, `--tls-key`). */
const reloadMs = 20_000;
/** Warn this long before a certificate expires. Certificates issued by taskd are normally renewed much earlier. */
const warningMs = 14 * dayMs;
/**
 * The expiry warning for an operator's certificate has a second condition: less than this fraction of its lifetime
 * remains. With `warningMs` alone, a short-lived certificate would cause a warning before each routine renewal.
 */
const warningShare = 0.25;

/** The warning to log when a periodic task fails. */
const failures = {
  renewal: "could not renew this server's certificate",
  files: 'could not reload --tls-cert and --tls-key',
  expiry: "could not check when this server's certificate expires",
  revocations: 'could not update the list of revoked tokens',
} as const;

export class Protection {
  readonly #cluster: ClusterKeeper | ClusterMember | BrokerKeys;
  readonly #own: OwnCertificate | undefined;
  readonly #runtime: Runtime;
  readonly #timers = new Map<string, Timer>();
  #renew: (identity: ServerIdentity) => void = () => {};
  /** Saves parsing the certificate at each check. */
  #parsed: { readonly certificate: string; readonly endsMs: number } | undefined;
  #isStopped = false;

  constructor(runtime: Runtime, cluster: ClusterKeeper | ClusterMember | BrokerKeys, own?: OwnCertificate) {
    this.#runtime = runtime;
    this.#cluster = cluster;
    this.#own = own;
  }

  get identity(): ServerIdentity {
    return { ...this.#cluster.identity, own: this.#own?.identity };
  }

  get access(): AccessControl {
    return this.#cluster.access;
  }

  /** True while this server refuses all clients, because its own token is no longer valid. */
  get isOutOfService(): boolean {
    return this.#cluster.access.outOfService !== undefined;
  }

  /** True if the certificate from the cluster's authority has expired, by this server's clock. */
  get hasExpired(): boolean {
    return this.#remainingMs() < 0;
  }

  /** True if this server has the cluster's private keys. */
  get hasKeys(): boolean {
    return this.#cluster instanceof BrokerKeys ? this.#cluster.hasKeys : this.#cluster instanceof ClusterKeeper;
  }

  /** The hash of the cluster's certificate authority. */
  get authority(): string {
    return authorityHash(this.#cluster.identity.certificate);
  }

  /** The credentials that this process uses to connect to the cluster's servers. */
  get credentials(): Credentials {
    return this.#cluster.credentials;
  }

  /**
   * Stores a connection string for `taskctl` on this machine. The string lists this server and the name servers in
   * `others`. Does nothing for a `ClusterMember`, a server without the cluster's private keys. Call this method before
   * the server accepts connections.
   */
  async inviteLocalAdmin({ host, port }: Address, others: readonly Address[] = []): Promise<void> {
    if (this.#cluster instanceof ClusterMember) return;
    await this.#cluster.inviteLocalAdmin({ host: isEveryAddress(host) ? '127.0.0.1' : host, port }, others);
  }

  /** Registers the handlers for joining the cluster and for managing tokens. A `ClusterMember` has no such handlers. */
  register(server: ServiceRegistry): void {
    if (!(this.#cluster instanceof ClusterMember)) this.#cluster.register(server);
  }

  problems(): HealthProblem[] {
    return this.#ending().map(({ key, remainingMs, ends, remedy }) =>
      remainingMs < 0
        ? { key: `${key}-expired`, text: `its certificate expired at ${ends}, so clients refuse to connect; ${remedy}` }
        : { key, text: `its certificate expires at ${ends}; ${remedy}` },
    );
  }

  addMetrics(metrics: MetricSet): void {
    metrics.gauge(
      'tls_certificate_remaining_seconds',
      "Time until this server's certificate expires; with two certificates, the earlier expiry",
      () => Math.min(this.#remainingMs(), this.#ownRemainingMs()) / 1_000,
    );
  }

  /** Keeps the certificates and the list of revoked tokens up to date. `renew` is called when a certificate changes. */
  start(renew: (identity: ServerIdentity) => void): void {
    const cluster = this.#cluster;
    this.#renew = renew;
    this.#repeat('renewal', renewalCheckMs, async () => {
      if ((await cluster.renewed()) !== undefined) renew(this.identity);
    });
    if (this.#own !== undefined) {
      renew(this.identity); // The certificate may have changed since the port was opened.
      this.#repeat('files', reloadMs, () => this.reload());
    }
    this.#repeat('expiry', dayMs, async () => this.#warnBeforeEnd());
    this.#repeat('revocations', refreshMs, () => cluster.refresh());
  }

  /** Reloads the certificate that the operator supplied with `--tls-cert`, if there is one. */
  async reload(): Promise<void> {
    if (await this.#own?.reload()) this.#renew(this.identity);
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#timers.values()) timer.cancel();
    if (this.#cluster instanceof BrokerKeys) this.#cluster.stop();
  }

  #remainingMs(): number {
    const { certificate } = this.#cluster.identity;
    if (this.#parsed?.certificate !== certificate) this.#parsed = { certificate, endsMs: validToMs(certificate) };
    return this.#parsed.endsMs - this.#runtime.clock.wallMs();
  }

  #ownRemainingMs(): number {
    return (this.#own?.endsMs ?? Number.POSITIVE_INFINITY) - this.#runtime.clock.wallMs();
  }

  /** The certificates that are near their end, or past it. */
  #ending(): { key: string; remainingMs: number; ends: string; remedy: string }[] {
    const own = this.#own;
    const ending = (key: string, remainingMs: number, remedy: string) => {
      const ends = new Date(this.#runtime.clock.wallMs() + remainingMs).toISOString();
      return { key, remainingMs, ends, remedy };
    };
    const found = [];
    if (this.#remainingMs() < warningMs) {
      const remedy = "start a server with the cluster's keys, which renews certificates";
      found.push(ending('certificate', this.#remainingMs(), remedy));
    }
    if (own !== undefined && this.#ownRemainingMs() < Math.min(warningMs, warningShare * own.lifetimeMs)) {
      const remedy = `renew ${own.path}: taskd reloads the file automatically`;
      found.push(ending('own-certificate', this.#ownRemainingMs(), remedy));
    }
    return found;
  }

  #warnBeforeEnd(): void {
    const text = "this server's certificate expires soon: after that, clients refuse to connect";
    for (const { ends, remedy } of this.#ending()) this.#runtime.logger.warn({ ends, remedy }, text);
  }

  #repeat(what: keyof typeof failures, everyMs: number, work: () => Promise<void>): void {
    const logged = new LoggedReasons();
    const next = (): void => {
      if (!this.#isStopped) this.#timers.set(what, this.#runtime.clock.timer(everyMs, run));
    };
    const run = (): void => {
      work().then(
        () => {
          logged.clear();
          next();
        },
        (error: unknown) => {
          if (logged.add(String(error)))
            this.#runtime.logger.warn({ what, error: loggedText(error) }, failures[what] + causeOf(error));
          next();
        },
      );
    };
    run();
  }
}

/**
 * Returns a suffix for the warning about a failed periodic task. The suffix is empty unless the server with the
 * cluster's keys could not be reached or verified.
 */
function causeOf(error: unknown): string {
  const keeper = ": the server with the cluster's keys";
  if (isUnverifiedServer(error)) {
    return `${keeper} could not be verified; check that it uses its original data folder, and compare the clocks`;
  }
  const isUnanswered = isTaskdError(error, ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.DEADLINE);
  return isUnanswered ? `${keeper} does not answer` : '';
}
