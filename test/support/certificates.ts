/** Certificates as an operator gets them: from an authority with an intermediate one, with names of hosts. */
import 'reflect-metadata';
import { generateKeyPairSync, webcrypto } from 'node:crypto';
import * as x509 from '@peculiar/x509';

x509.cryptoProvider.set(webcrypto as never);
const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const dayMs = 86_400_000;
const serverUsage = '1.3.6.1.5.5.7.3.1';
export const clientUsage = '1.3.6.1.5.5.7.3.2';

interface Issued {
  readonly certificate: x509.X509Certificate;
  readonly keys: webcrypto.CryptoKeyPair;
}

interface Wanted {
  readonly hosts?: readonly string[];
  /** Days from now. */
  readonly from?: number;
  readonly to?: number;
  readonly usage?: string;
}

export class TestAuthority {
  readonly #root: Issued;
  readonly #middle: Issued;

  private constructor(root: Issued, middle: Issued) {
    this.#root = root;
    this.#middle = middle;
  }

  static async create(): Promise<TestAuthority> {
    const isAuthority = [
      new x509.BasicConstraintsExtension(true, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    ];
    const root = await issue('test root', undefined, isAuthority, {});
    return new TestAuthority(root, await issue('test intermediate', root, isAuthority, {}));
  }

  /** The root's certificate in PEM, for clients. */
  get root(): string {
    return this.#root.certificate.toString('pem');
  }

  /** The certificate of a server, that of the intermediate authority, and the key, each in PEM. */
  async issue(wanted: Wanted = {}): Promise<{ leaf: string; middle: string; chain: string; key: string }> {
    const { hosts = ['localhost'], usage = serverUsage } = wanted;
    const names = new x509.SubjectAlternativeNameExtension(hosts.map((value) => ({ type: 'dns' as const, value })));
    const extensions = [names, new x509.ExtendedKeyUsageExtension([usage])];
    const { certificate, keys } = await issue(hosts[0]!, this.#middle, extensions, wanted);
    const der = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', keys.privateKey as never));
    const key = x509.PemConverter.encode(der, 'PRIVATE KEY');
    const [leaf, middle] = [certificate, this.#middle.certificate].map((each) => `${each.toString('pem')}\n`);
    return { leaf: leaf!, middle: middle!, chain: leaf! + middle!, key: `${key}\n` };
  }
}

async function issue(
  name: string,
  issuer: Issued | undefined,
  extensions: x509.Extension[],
  { from = -1, to = 90 }: Wanted,
): Promise<Issued> {
  const keys = (await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify'])) as webcrypto.CryptoKeyPair;
  const certificate = await x509.X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: issuer?.certificate.subject ?? `CN=${name}`,
    publicKey: keys.publicKey,
    signingKey: (issuer?.keys ?? keys).privateKey,
    signingAlgorithm: algorithm,
    notBefore: new Date(Date.now() + from * dayMs),
    notAfter: new Date(Date.now() + to * dayMs),
    // Python refuses a chain without key identifiers.
    extensions: [
      ...extensions,
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      await x509.AuthorityKeyIdentifierExtension.create((issuer?.keys ?? keys).publicKey),
    ],
  });
  return { certificate, keys };
}

/** A private key with the pass phrase `secret`. */
export function encryptedKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return privateKey.export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' }) as string;
}
