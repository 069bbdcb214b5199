import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { OwnCertificate } from '../../../src/server/security/own-certificate.js';
import { clientUsage, encryptedKey, TestAuthority } from '../../support/certificates.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import { needsPosix } from '../../support/systems.js';
import t from '../../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-test-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const files = { certificate: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
const authority = await TestAuthority.create();
const good = await authority.issue();
const dayMs = 86_400_000;

const write = (certificate: string | Uint8Array, key: string | Uint8Array): void => {
  writeFileSync(files.certificate, certificate);
  writeFileSync(files.key, key);
};
const open = async (host?: string, daysLater = 0) => {
  const log = new MemoryLogger();
  const own = await OwnCertificate.open(files, host, log, () => Date.now() + daysLater * dayMs);
  return { own, log, warnings: () => log.lines.filter(({ level }) => level === 'warn').map(({ message }) => message) };
};

t.test('files are read as editors and other systems save them', async (t) => {
  write(good.chain, good.key);
  const { own, warnings } = await open('localhost');
  const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le');
  const forms: Record<string, (text: string) => string | Uint8Array> = {
    'with a byte-order mark': (text) => `\ufeff${text}`,
    'UTF-16': utf16,
    'UTF-16, big-endian': (text) => utf16(text).swap16(),
    'with line breaks of Windows': (text) => text.replaceAll('\n', '\r\n'),
    'with a title': (text) => `Bag Attributes\n  friendlyName: Zürich\n${text}`,
  };
  for (const [name, form] of Object.entries(forms)) {
    write(form(good.chain), form(good.key));
    t.same((await open()).own.identity, own.identity, name);
  }
  write(good.key + good.middle + good.leaf, good.key);
  t.same((await open()).own.identity, own.identity, 'in another order, with the key');
  t.same(warnings(), []);
});

t.test('files that can not be used are refused with the cause and the remedy', async (t) => {
  const other = await authority.issue();
  const forClients = await authority.issue({ usage: clientUsage });
  const der = Buffer.from(good.leaf.replace(/-----.*-----|\n/g, ''), 'base64');
  const cases: [string | Uint8Array, string | Uint8Array, RegExp][] = [
    ['', good.key, /cert.pem has no line with "-----BEGIN"/],
    [der, good.key, /cert.pem has no line with .* convert it with openssl/],
    [good.key, good.chain, /cert.pem has no certificate: are --tls-cert and --tls-key swapped/],
    [good.chain, good.chain, /key.pem has no private key/],
    [good.chain.slice(0, -40), good.key, /certificate 2 in .*cert.pem is damaged/],
    [good.chain.replace('MII', 'MIJ'), good.key, /certificate 1 in .*cert.pem is damaged/],
    [good.chain, other.key, /key.pem doesn't belong to the certificate in .*cert.pem/],
    [good.chain, encryptedKey(), /key.pem has a passphrase: remove the passphrase with "openssl pkey/],
    [good.chain, good.key.replace('MIG', 'MIH'), /key.pem is damaged/],
    [forClients.chain, forClients.key, /cert.pem is for clients/],
  ];
  for (const [certificate, key, message] of cases) {
    write(certificate, key);
    await t.rejects(open(), { name: 'CertificateError', message });
  }
  rmSync(files.key);
  await t.rejects(open(), { message: /there is no file .*key.pem/ });
  mkdirSync(files.key);
  await t.rejects(open(), { message: /key.pem is a folder/ });
  rmSync(files.key, { recursive: true });
});

t.test('a start only warns about a certificate that some clients refuse', async (t) => {
  write(good.chain, good.key);
  t.match((await open('example.org')).warnings(), [/does not name example.org \(--advertise\)/]);
  t.match((await open(undefined, 91)).warnings(), [/expired on .*: renew it/]);
  t.match((await open(undefined, -2)).warnings(), [/valid only from .*: check this machine's clock/]);
  write(good.leaf, good.key);
  t.match((await open()).warnings(), [/lacks the issuer's certificate.*fullchain.pem/]);
});

t.test(
  'new files are used if they are good, and otherwise announced once',
  needsPosix('makes symbolic links'),
  async (t) => {
    // As Kubernetes does it: the files are links through a link that is replaced.
    const secret = (name: string, certificate: string, key: string): void => {
      mkdirSync(join(folder, name));
      writeFileSync(join(folder, name, 'cert.pem'), certificate);
      writeFileSync(join(folder, name, 'key.pem'), key);
      symlinkSync(name, join(folder, 'next'));
      renameSync(join(folder, 'next'), join(folder, 'data'));
    };
    for (const path of [files.certificate, files.key]) rmSync(path, { force: true });
    symlinkSync('data/cert.pem', files.certificate);
    symlinkSync('data/key.pem', files.key);
    secret('1', good.chain, good.key);
    const { own, warnings } = await open();
    t.notOk(await own.reload());

    const next = await authority.issue({ to: 30 });
    secret('2', next.chain, good.key);
    t.notOk(await own.reload());
    t.notOk(await own.reload());
    t.match(warnings(), [/keeping the old one: the key in .* doesn't belong/]);
    t.equal(own.identity.certificate, good.chain);

    secret('3', next.chain, next.key);
    t.ok(await own.reload());
    t.equal(own.identity.certificate, next.chain);
    t.ok(own.endsMs < Date.now() + 31 * dayMs);

    const old = await authority.issue({ from: -9, to: -1 });
    secret('4', old.chain, old.key);
    t.notOk(await own.reload());
    t.match(warnings().slice(1), [/keeping the old one: .* expired on/]);
    t.equal(own.identity.certificate, next.chain);
  },
);
