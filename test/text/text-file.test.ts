import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { linesOf } from '../../src/programs/taskctl/lines.js';
import { decodeText, readTextFile } from '../../src/text/text-file.js';
import { needsPosix } from '../support/systems.js';
import t from '../support/tap.js';

t.test('UTF-8 and UTF-16 files are read, with any line ends', async (t) => {
  const text = '- name: Zürich 每日 😀\n';
  const utf16le = Buffer.from(text, 'utf16le');
  const utf16be = Buffer.from(utf16le).swap16();
  const cases: [string, Uint8Array][] = [
    ['UTF-8', Buffer.from(text)],
    ['UTF-8 with a mark', Buffer.from(`\ufeff${text}`)],
    ['UTF-16LE with a mark', Buffer.concat([Buffer.from([0xff, 0xfe]), utf16le])],
    ['UTF-16BE with a mark', Buffer.concat([Buffer.from([0xfe, 0xff]), utf16be])],
    ['CRLF', Buffer.from(text.replace('\n', '\r\n'))],
    ['CR', Buffer.from(text.replace('\n', '\r'))],
  ];
  for (const [what, bytes] of cases) t.equal(decodeText(bytes, 'f'), text, what);
  t.equal(decodeText(new Uint8Array(0), 'f'), '');
});

t.test('a file with other bytes is refused with the line number', async (t) => {
  t.throws(() => decodeText(Buffer.from('a\nb\nM\xfcller\n', 'latin1'), 'f'), /^f, line 3 is not UTF-8: save/);
  t.throws(() => decodeText(Buffer.from('ab\0c'), 'f'), /f is not text/);
  t.throws(() => decodeText(Buffer.from('ab', 'utf16le'), 'f'), /f is not text .* UTF-16 with a byte-order mark/);
  t.throws(() => decodeText(Buffer.from([0xff, 0xfe, 0x41]), 'f'), /f is not text/);
  const folder = mkdtempSync(join(tmpdir(), 'taskd-text-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'f');
  writeFileSync(path, 'abc');
  t.equal(readTextFile(path, 3), 'abc');
  t.throws(() => readTextFile(path, 2), /the limit is 2 bytes/);
  t.throws(() => readTextFile(folder, 100_000), /is a folder: give the path of a file/);
  t.throws(() => readTextFile(join(folder, 'absent'), 2), /cannot be read \(ENOENT\)/);
});

t.test('a file without an end is refused', needsPosix('reads /dev/zero'), async (t) => {
  t.throws(() => readTextFile('/dev/zero', 100_000), /the limit is 100000 bytes/);
});

t.test('lines keep their bytes, whatever the size of the chunks', async (t) => {
  const bytes = Buffer.from('\ufeffone\r\n\ntw\ro\u2028\nM\xfcller\nlast', 'utf8');
  const wanted = ['one', '', 'tw\ro\u2028', 'M\xfcller', 'last'];
  for (let size = 1; size <= bytes.length; size++) {
    const chunks = async function* () {
      for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
    };
    const lines: string[] = [];
    for await (const line of linesOf(chunks())) lines.push(Buffer.from(line).toString());
    t.strictSame(lines, wanted, `in chunks of ${size} bytes`);
  }
  const endless = async function* () {
    for (;;) yield Buffer.alloc(1024 * 1024);
  };
  await t.rejects(linesOf(endless()).next(), { message: /line 1 has over \d+ bytes/ });
});

t.test('only a byte-order mark before the first line is removed, and UTF-16 becomes UTF-8', async (t) => {
  const read = async (bytes: Buffer): Promise<Buffer[]> => {
    const chunks = async function* () {
      for (const byte of bytes) yield Uint8Array.of(byte);
    };
    const lines: Buffer[] = [];
    for await (const line of linesOf(chunks())) lines.push(Buffer.from(line));
    return lines;
  };
  const text = '\ufeff上😀\r\n\ufeffb\n';
  for (const bytes of [Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()]) {
    t.same((await read(bytes)).map(String), ['上😀', '\ufeffb']);
  }
  t.same(await read(Buffer.from('\ufeff')), []);
  for (const bytes of [Buffer.of(0xef, 0xbb), Buffer.of(0xff, 0, 1)]) t.same(await read(bytes), [bytes]);
  await t.rejects(read(Buffer.of(0xff, 0xfe, 0x61)), /standard input is not text/);
});
