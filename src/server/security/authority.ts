/**
 * The cluster's own certificate authority. It signs the certificates of the cluster's servers and nothing else. Clients
 * recognise it by the hash of its public key, which is part of the connection string.
 */

import { generateKeyPairSync, webcrypto, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { dayMs } from '../../base/typed-numbers.js';
import type { TlsIdentity } from '../../runtime/net.js';
import { keyHash } from '../../runtime/node/tls-client.js';

const authorityDays = 3_650;
/**
 * The time from which the CA certificate is valid. The certificate expires ten years after its creation, or ten years
 * after this time if that is later.
 *
 * The start time is a constant, so that the certificate is valid even if the clock was wrong when the CA was created.
 * That matters because the CA can't be replaced.
 */
const authorityFromMs = Date.UTC(2026, 0, 1);
const serverDays = 90;
/** A server's certificate is replaced when it expires in less than this many days. */
const renewDays = 30;
const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
/** The OID of the extended key usage "TLS server authentication". */
const serverUsage = '1.3.6.1.5.5.7.3.1';
/** The most host names and addresses in one certificate. */
export const hostsMax = 64;

type X509 = typeof import('@peculiar/x509');

let library: X509 | undefined;

/** Loads the X.509 library. That takes half a second, so only a server that may issue certificates does it. */
export async function loadX509(): Promise<X509> {
  if (library !== undefined) return library;
  await import('reflect-metadata');
  library = await import('@peculiar/x509');
  library.cryptoProvider.set(webcrypto as never);
  return library;
}

/** A key pair: the private key in PEM, the public key as SubjectPublicKeyInfo in DER. */
export interface ServerKey {
  readonly key: string;
  readonly publicKey: Uint8Array;
}

export function newServerKey(): ServerKey {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return {
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }) as string,
    publicKey: publicKey.export({ type: 'spki', format: 'der' }),
  };
}

export async function createAuthority(nowMs: number): Promise<TlsIdentity> {
  const x509 = await loadX509();
  const { key, publicKey } = newServerKey();
  const keys = { privateKey: await signingKey(key), publicKey: await importPublic(publicKey) };
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: 'CN=taskd cluster',
    keys: keys as never,
    signingAlgorithm: algorithm,
    notBefore: new Date(authorityFromMs),
    notAfter: new Date(Math.max(nowMs, authorityFromMs) + authorityDays * dayMs),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey as never),
    ],
  });
  return { certificate: certificate.toString('pem'), key };
}

/**
 * Returns a PEM chain: a new certificate for the server `name`, then the CA certificate. Rejects if `publicKey` is not
 * an EC key. `hosts` are for clients that check the host name.
 */
export async function issueCertificate(
  authority: TlsIdentity,
  name: string,
  publicKey: Uint8Array,
  nowMs: number,
  hosts: readonly string[] = [],
): Promise<string> {
  const x509 = await loadX509();
  const [authorityPem = ''] =
    /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/.exec(authority.certificate) ?? [];
  const issuer = new x509.X509Certificate(authorityPem);
  const names = hosts.map((value) => ({ type: isIP(value) === 0 ? ('dns' as const) : ('ip' as const), value }));
  const certificate = await x509.X509CertificateGenerator.create({
    subject: [{ CN: [name] }],
    issuer: issuer.subject,
    publicKey: (await importPublic(publicKey)) as never,
    signingKey: (await signingKey(authority.key)) as never,
    signingAlgorithm: algorithm,
    // Backdate the certificate, because this machine's clock may be ahead of a client's clock.
    notBefore: new Date(Math.min(nowMs - dayMs, authorityFromMs)),
    notAfter: new Date(nowMs + serverDays * dayMs),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.ExtendedKeyUsageExtension([serverUsage], true),
      // Strict verifiers, such as Python's, demand key identifiers.
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    ],
  });
  return `${certificate.toString('pem')}\n${authorityPem}\n`;
}

/** True for an IP address or a host name that a certificate can have. */
export function isCertifiable(host: string): boolean {
  return (isIP(host) !== 0 && !host.includes('%')) || (host.length <= 253 && /^[\w-]+(?:\.[\w-]+)*$/.test(host));
}

/** True if a client that connects to `host` accepts the names in `certificate`. */
export function isFor(certificate: X509Certificate, host: string): boolean {
  return (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined;
}

/** True if the first certificate in `pem` lacks one of `hosts`. */
export function lacksHost(pem: string, hosts: readonly string[]): boolean {
  const certificate = new X509Certificate(pem);
  return hosts.some((host) => !isFor(certificate, host));
}

/**
 * The public key hash of the authority that signed a server's certificate. `pem` is a chain from `issueCertificate`.
 */
export function authorityHash(pem: string): string {
  const certificates = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return keyHash(new X509Certificate(certificates.at(-1) ?? ''));
}

/** Returns the time at which the first certificate in `pem` expires. */
export function validToMs(pem: string): number {
  return Date.parse(new X509Certificate(pem).validTo);
}

/**
 * True if the certificate expires within `renewDays`. Also true if it has more time left than a newly issued
 * certificate would have. That happens if the issuer's clock was ahead when it issued the certificate.
 */
export function isRenewalDue(pem: string, nowMs: number): boolean {
  const leftDays = (validToMs(pem) - nowMs) / dayMs;
  return leftDays <= renewDays || leftDays > serverDays + 1;
}

/**
 * True if the certificate has more time left than a new one would have, and has no other fault. Either the issuer's
 * clock was ahead, or `nowMs` is behind. In the second case, clients would refuse a replacement as expired.
 */
export function isOnlyTooLong(pem: string, nowMs: number): boolean {
  // Certificates of earlier releases can have a start time in the future, which is another fault.
  const hasBegun = Date.parse(new X509Certificate(pem).validFrom) <= Math.max(nowMs, authorityFromMs);
  return hasBegun && issuedMs(pem) > nowMs + dayMs;
}

/** Returns the time on the issuer's clock when it issued the first certificate in `pem`. */
export function issuedMs(pem: string): number {
  return validToMs(pem) - serverDays * dayMs;
}

function importPublic(spki: Uint8Array): Promise<webcrypto.CryptoKey> {
  return webcrypto.subtle.importKey('spki', Buffer.from(spki), algorithm, true, ['verify']);
}

function signingKey(pem: string): Promise<webcrypto.CryptoKey> {
  const [, pkcs8 = ''] = /-----BEGIN PRIVATE KEY-----([^-]+)-----END/.exec(pem) ?? [];
  return webcrypto.subtle.importKey('pkcs8', Buffer.from(pkcs8, 'base64'), algorithm, true, ['sign']);
}
