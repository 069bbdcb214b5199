import { writeFileSync } from 'node:fs';
import { crc32 } from '../../../src/base/crc32.js';
import { givenPassphrase } from '../../../src/server/security/passphrase.js';
import { sealKeys, unsealKeys } from '../../../src/server/security/sealed-keys.js';
import { temporaryFolder } from '../../support/broker-node.js';
import t from '../../support/tap.js';

t.test('sealed keys open only with their passphrase, and only if they are unchanged', async (t) => {
  const keys = { authority: 'the authority', tokenKey: 'the token key', tokens: [], isOfBroker: true };
  const file = Buffer.from(await sealKeys(keys, 'right'));
  t.notOk(file.includes('authority'));
  t.same(await unsealKeys(file, 'right', 'f'), keys);
  await t.rejects(unsealKeys(file, 'wrong', 'f'), /the passphrase is wrong/);
  for (let at = 0; at < file.length; at += 7) {
    await t.rejects(unsealKeys(file.subarray(0, at), 'right', 'f'), /f is damaged/);
    const flipped = file.map((byte, i) => (i === at ? byte ^ 1 : byte));
    await t.rejects(unsealKeys(flipped, 'right', 'f'), /f is damaged/);
  }
  // The format, and parameters that would use up the memory or the time.
  for (const at of [10, 11, 12, 13]) {
    const other = Buffer.from(file);
    other[at] = 40;
    other.writeUInt32BE(crc32(other.subarray(0, -4)), other.length - 4);
    await t.rejects(unsealKeys(other, 'right', 'f'), /a format that this version doesn't know/);
  }
});

t.test('a passphrase is the same however an editor has saved it', async (t) => {
  const path = `${temporaryFolder(t)}/passphrase`;
  const read = (content: string | Uint8Array) => {
    writeFileSync(path, content);
    return givenPassphrase({ TASKD_BACKUP_PASSPHRASE: 'the file comes first' }, path);
  };
  const text = 'caf\u00e9 au lait';
  const saved = [`${text}\n`, `\ufeff${text}\r\n`, text.normalize('NFD'), Buffer.from(`\ufeff${text}\r\n`, 'utf16le')];
  for (const content of saved) t.equal(await read(content), text);
  t.equal(await givenPassphrase({ TASKD_BACKUP_PASSPHRASE_FILE: path }), text);
  t.equal(await givenPassphrase({ TASKD_BACKUP_PASSPHRASE: text }), text);
  await t.rejects(read('\n'), /is empty/);
  await t.rejects(read(Buffer.from(text, 'latin1')), /is not text/);
  await t.rejects(read('x'.repeat(5_000)), /has over 4096 bytes/);
  await t.rejects(givenPassphrase({ TASKD_BACKUP_PASSPHRASE: '' }), /is empty/);
  await t.rejects(givenPassphrase({}, `${path}-hunter2`), /^(?!.*hunter2).*can't be read \(ENOENT\)/);
});
