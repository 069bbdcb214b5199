/**
 * The TLS certificate and key that the operator supplies as PEM files (`--tls-cert`, `--tls-key`). The files are
 * reloaded periodically, because programs such as certbot replace them. If a reload finds a new certificate that is
 * unusable, expired or not yet valid, a warning is logged once and the old certificate stays in use.
 *
 * At startup, unusable files are an error, but a certificate that has expired or is not yet valid only causes a
 * warning. There are two reasons. First, the clock might be wrong after a boot. Second, the server has another
 * certificate, issued by the cluster's certificate authority. Clients that trust that authority can still connect.
 */

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import * as tls from 'node:tls';
import type { Logger } from '../../base/logger.js';
import { Mutex } from '../../base/mutex.js';
import type { TlsIdentity } from '../../runtime/net.js';
import { readPem } from '../../runtime/node/pem.js';
import { isFor } from './authority.js';

/** OIDs of the extended key usages that allow use by a server: "TLS server" and "any usage". */
const serverUsages: readonly string[] = ['1.3.6.1.5.5.7.3.1', '2.5.29.37.0'];

export interface CertificateFiles {
  readonly certificate: string;
  readonly key: string;
}

/** The files can't be used. The message explains the cause and how to fix it. */
export class CertificateError extends Error {
  override readonly name = 'CertificateError';
}

interface Loaded {
  readonly identity: TlsIdentity;
  readonly leaf: X509Certificate;
  readonly others: readonly X509Certificate[];
}

export class OwnCertificate {
  readonly #files: CertificateFiles;
  readonly #host: string | undefined;
  readonly #logger: Logger;
  readonly #now: () => number;
  #loaded: Loaded;
  readonly #reading = new Mutex();
  /** Why the last reload failed. Kept so that the same warning is not logged again. */
  #fault: string | undefined;

  private constructor(
    files: CertificateFiles,
    host: string | undefined,
    logger: Logger,
    now: () => number,
    loaded: Loaded,
  ) {
    this.#files = files;
    this.#host = host;
    this.#logger = logger;
    this.#now = now;
    this.#loaded = loaded;
    this.#warnIfClientsMayRefuse();
  }

  /**
   * Loads the files. Rejects with a `CertificateError` if they are unusable. `host` is the advertised host name, if
   * any. A warning is logged if the certificate doesn't cover that name.
   */
  static async open(
    files: CertificateFiles,
    host: string | undefined,
    logger: Logger,
    now: () => number,
  ): Promise<OwnCertificate> {
    const loaded = await load(files);
    const own = new OwnCertificate(files, host, logger, now, loaded);
    const dates = datesFault(loaded.leaf, files, now());
    if (dates !== undefined)
      logger.warn(
        {},
        `${dates}. While the certificate is not valid, clients that check the host name refuse to connect`,
      );
    return own;
  }

  get identity(): TlsIdentity {
    return this.#loaded.identity;
  }

  /** The time at which the certificate expires. */
  get endsMs(): number {
    return Date.parse(this.#loaded.leaf.validTo);
  }

  /** The length of the certificate's validity period. */
  get lifetimeMs(): number {
    return this.endsMs - Date.parse(this.#loaded.leaf.validFrom);
  }

  get path(): string {
    return this.#files.certificate;
  }

  /** Returns `host` if the certificate is for it, or else the first host name in the certificate. */
  nameFor(host: string): string {
    const { leaf } = this.#loaded;
    return isFor(leaf, host) ? host : (/DNS:([\w.-]+)/.exec(leaf.subjectAltName ?? '')?.[1] ?? host);
  }

  /** Reads the files again, and resolves with true if `identity` has changed. */
  reload(): Promise<boolean> {
    return this.#reading.run(() => this.#reload());
  }

  async #reload(): Promise<boolean> {
    let next: Loaded;
    try {
      next = await load(this.#files);
      const { certificate, key } = next.identity;
      if (certificate === this.identity.certificate && key === this.identity.key) {
        this.#fault = undefined;
        return false;
      }
      const dates = datesFault(next.leaf, this.#files, this.#now());
      if (dates !== undefined) throw new CertificateError(dates);
    } catch (error) {
      if (!(error instanceof CertificateError)) throw error;
      if (error.message !== this.#fault) {
        this.#logger.warn({}, `the new certificate was rejected; keeping the old one: ${error.message}`);
      }
      this.#fault = error.message;
      return false;
    }
    this.#fault = undefined;
    this.#loaded = next;
    this.#logger.info({ file: this.path, ends: new Date(this.endsMs).toISOString() }, 'a new certificate is in use');
    this.#warnIfClientsMayRefuse();
    return true;
  }

  /** Warns about a certificate that some clients may refuse. */
  #warnIfClientsMayRefuse(): void {
    const { leaf, others } = this.#loaded;
    if (this.#host !== undefined && !isFor(leaf, this.#host)) {
      const names = leaf.subjectAltName?.replace(/(?:DNS|IP Address):/g, '') ?? leaf.subject;
      this.#logger.warn(
        { file: this.path, names },
        `the certificate does not name ${this.#host} (--advertise), so clients that check the host name refuse it: ` +
          'use a certificate for this name, or advertise another name',
      );
    }
    const isComplete = [leaf, ...others].some((each) => leaf.checkIssued(each));
    if (!isComplete && !tls.rootCertificates.some((each) => leaf.checkIssued(new X509Certificate(each)))) {
      this.#logger.warn(
        { file: this.path, issuer: leaf.issuer.replaceAll('\n', ', ') },
        "the file lacks the issuer's certificate, so clients that do not know the issuer refuse to connect: use the " +
          'file with the whole chain (with certbot, fullchain.pem)',
      );
    }
  }
}

async function load(files: CertificateFiles): Promise<Loaded> {
  const [{ certificates }, { key: pem }] = await Promise.all([readPem(files.certificate), readPem(files.key)]).catch(
    (error: unknown) => {
      throw new CertificateError((error as Error).message);
    },
  );
  if (certificates.length === 0) {
    throw new CertificateError(
      `${files.certificate} has no certificate: are --tls-cert and --tls-key swapped, or is it a signing request?`,
    );
  }
  if (pem === undefined) {
    throw new CertificateError(`${files.key} has no private key: are --tls-cert and --tls-key swapped?`);
  }
  const key = keyIn(pem, files.key);
  const leaf = certificates.find((each) => each.checkPrivateKey(key));
  if (leaf === undefined) {
    throw new CertificateError(
      `the key in ${files.key} doesn't belong to the certificate in ${files.certificate}: use a matching pair`,
    );
  }
  const usages = leaf.keyUsage as readonly string[] | undefined;
  if (usages !== undefined && !usages.some((each) => serverUsages.includes(each))) {
    throw new CertificateError(
      `the certificate in ${files.certificate} is for clients: request a TLS server certificate`,
    );
  }
  const others = certificates.filter((each) => each !== leaf);
  const identity = { certificate: [leaf, ...others].join(''), key: pem };
  try {
    tls.createSecureContext({ cert: identity.certificate, key: pem, minVersion: 'TLSv1.3' });
  } catch (error) {
    const { code = error } = error as { code?: unknown };
    throw new CertificateError(
      `${files.certificate} can't be used for TLS (${code}): ask for an ECDSA or RSA certificate`,
    );
  }
  return { identity, leaf, others };
}

function keyIn(pem: string, path: string): KeyObject {
  if (pem.includes('ENCRYPTED')) {
    const remedy = `remove the passphrase with "openssl pkey -in ${path} -out NEW", and let only taskd read the new file`;
    throw new CertificateError(`the key in ${path} has a passphrase: ${remedy}`);
  }
  try {
    return createPrivateKey(pem);
  } catch {
    throw new CertificateError(`the key in ${path} is damaged or of an unknown kind: copy the whole file again`);
  }
}

/** Returns an error message if the certificate has expired or is not yet valid. */
function datesFault(
  { validFrom, validTo }: X509Certificate,
  files: CertificateFiles,
  nowMs: number,
): string | undefined {
  const at = (text: string): string => new Date(text).toISOString();
  if (nowMs > Date.parse(validTo)) {
    return `the certificate in ${files.certificate} expired on ${at(validTo)}: renew it, and check this machine's clock`;
  }
  if (nowMs >= Date.parse(validFrom)) return undefined;
  return `the certificate in ${files.certificate} is valid only from ${at(validFrom)}: check this machine's clock`;
}
