import fs from 'node:fs';
import { join } from 'node:path';
import { logAttemptBytesMax } from '../../../../src/model/run-log-limits.js';
import { AllowedCommands } from '../../../../src/processors/exec/allowed-commands.js';
import { CommandOutput, type OutputLines, tailBytes } from '../../../../src/processors/exec/command-output.js';
import { AllowedHosts, parseHostPattern } from '../../../../src/processors/http/allowed-hosts.js';
import { callbackKey } from '../../../../src/processors/http/callbacks.js';
import { decodeAnswer, decodeBody } from '../../../../src/processors/http/charsets.js';
import { encodeBody } from '../../../../src/processors/http/http-body.js';
import { parseRunArguments } from '../../../../src/processors/run-arguments.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import fc from '../../../support/seeded-check.js';
import { needsPosix } from '../../../support/systems.js';
import t from '../../../support/tap.js';

const hostsOf = (...patterns: string[]) => new AllowedHosts(patterns.map(parseHostPattern));

t.test('a host is allowed by its scheme, name and port', async (t) => {
  const hosts = hostsOf('Shop.example', 'https://*.api.example', 'http://[::1]:8080/');
  const yes = ['http://shop.example', 'https://SHOP.example:443/x', 'https://a.b.api.example', 'http://[::1]:8080'];
  const no = [
    ...['https://shop.example:8443', 'https://shop.example.evil.example', 'https://shop.example@evil.example'],
    ...['ftp://shop.example', 'http://a.api.example', 'https://api.example', 'https://xapi.example', 'http://[::1]'],
  ];
  t.same(
    [...yes, ...no].filter((url) => hosts.allows(new URL(url))),
    yes,
  );
  t.notOk(hostsOf('shop.example:443').allows(new URL('http://shop.example:443')));
  for (const text of ['', '*', 'a.example/path', 'a.example,b.example', 'ftp://a.example', 'u@a.example', 'a:99999']) {
    t.throws(() => parseHostPattern(text), /one host/, text);
  }
});

t.test('errors in the file of headers quote no secret', async (t) => {
  const path = join(temporaryFolder(t), 'headers.yaml');
  const cases: [string, RegExp][] = [
    ['https://other.example:\n  A: hush-hush', /add it to --allow-host/],
    ['shop.example:\n  A: hush-hush', /not an origin/],
    ['https://shop.example:\n  A: "hush-hush\\nB: c"', /:2, .*line break/],
    ['https://shop.example:\n  A: *hush-hush', /:2 /],
    ['https://shop.example:\n  A: { env: MISSING }', /:2, .*MISSING is not set/],
    ['https://shop.example: hush-hush', /must be headers/],
  ];
  for (const [text, message] of cases) {
    fs.writeFileSync(path, text);
    const error = t.throws(() => hostsOf('shop.example').readHeaders(path, {}), message) as Error;
    t.notMatch(error.message, /hush/);
  }
});

t.test(
  'an allowed folder follows a deployment, and a program is allowed under one name',
  needsPosix('makes symbolic links'),
  async (t) => {
    const folder = fs.realpathSync(temporaryFolder(t));
    const at = (path: string) => join(folder, path);
    for (const name of ['one', 'two']) fs.mkdirSync(at(name));
    fs.writeFileSync(at('box'), '');
    for (const name of ['ls', 'sh']) fs.symlinkSync('box', at(name));
    fs.symlinkSync('one', at('current'));
    const commands = new AllowedCommands([at('current'), at('ls')]);
    fs.rmSync(at('current'));
    fs.symlinkSync('two', at('current'));
    t.equal(commands.find(at('current/job')), at('two/job'));
    t.equal(commands.find('ls'), at('ls'));
    for (const path of ['one/job', 'sh', 'box']) t.throws(() => commands.find(at(path)), /not allowed/);
    t.same([commands.interpreters, new AllowedCommands([folder]).interpreters], [[], [at('sh')]]);
  },
);

t.test('output is the same in any chunks', async (t) => {
  const lines = fc.array(fc.string({ unit: 'grapheme' }).map((line) => line.replaceAll('\0', '')));
  await fc.assert(
    fc.property(lines, fc.integer({ min: 1, max: 9 }), (each, size) => {
      const text = each.join('\n');
      const logged: string[] = [];
      const output = new CommandOutput((piece) => logged.push(piece.text));
      const bytes = Buffer.from(text);
      for (let at = 0; at < bytes.length; at += size) output.add('stdout', bytes.subarray(at, at + size));
      return (
        output.end().stdout === text &&
        logged.join('') === text &&
        logged.slice(0, -1).every((piece) => piece.endsWith('\n'))
      );
    }),
  );
  t.pass();
});

t.test('of long output, the log gets the start and the end, and the result whole last lines', async (t) => {
  const logged: OutputLines[] = [];
  const output = new CommandOutput((piece) => logged.push(piece));
  for (let line = 0; line < 30_000; line++) output.add('stdout', Buffer.from(`${`line ${line}`.padEnd(99)}\n`));
  const { stdout, notes } = output.end();
  t.match(stdout, /^line \d+ .*line 29999 +\n$/s);
  t.ok(stdout.length <= tailBytes && stdout.length > tailBytes - 100);
  t.match(notes, [/stdout had 3000000 bytes/]);
  const [cut] = logged.splice(-2, 1);
  const kept = logged.map(({ text }) => text).join('').length;
  t.ok(kept < logAttemptBytesMax + 2 * tailBytes);
  t.match(cut, { source: 'cut', text: new RegExp(`^${3_000_000 - kept} more bytes`) });
});

t.test("the callbacks' key is created once, for its owner alone", async (t) => {
  const folder = temporaryFolder(t);
  const path = join(folder, 'key');
  t.equal(callbackKey(path), callbackKey(path));
  t.same(
    [fs.readdirSync(folder), fs.statSync(path).mode & 0o777],
    [['key'], process.platform === 'win32' ? 0o666 : 0o600],
  );
  fs.writeFileSync(path, 'short');
  t.throws(() => callbackKey(path), /fewer than 32 characters/);
});

t.test('a whole number that stands for text keeps its spelling', async (t) => {
  const json = '{"args":[2.0,1e3,7,1.5,"a"],"env":{"A":-0,"ID":1234567890123456789},"retry":[1.0]}';
  const expected = { args: ['2.0', '1e3', '7', 1.5, 'a'], env: { A: '-0', ID: '1234567890123456789' }, retry: [1] };
  t.strictSame(parseRunArguments(json, ['args', 'env']), expected);
});

t.test('an object is sent as a form if the content type says so', async (t) => {
  const form = 'Application/x-www-form-urlencoded; charset=utf-8';
  const body = '{"a":"b &ü","id":[1234567890123456789,true],"no":null}';
  t.match(encodeBody(body, form), { text: /^a=b\+%26%C3%BC&id=1234567890123456789&id=true&no=$/ });
  t.same(encodeBody('{"a":1}', 'application/ld+json'), { type: 'application/json', text: '{"a":1}' });
  t.match(encodeBody('{"a":{"b":1}}', form), /body.a is nested/);
  t.match(encodeBody('{"a":1}', 'multipart/form-data'), /give it as text/);
});

t.test('a body has the charset that its type names', async (t) => {
  t.equal(decodeBody(Uint8Array.of(0x35, 0x80), 'windows-1252'), '5€');
  t.match(encodeBody('"Muller"', 'text/xml; charset=ISO-8859-1'), { text: 'Muller' });
  t.match(encodeBody('"Müller"', 'text/xml; charset=UTF8'), { text: 'Müller' });
  for (const [json, type] of [
    ['"Müller"', 'text/xml; charset=ISO-8859-1'],
    ['{"a":"\\u00fc"}', 'application/x-www-form-urlencoded; charset=GBK'],
    ['{}', 'application/json; charset=utf-16'],
  ] as const)
    t.match(encodeBody(json, type), /use charset=utf-8/, type);
});

t.test('an answer is decoded in its charset, or has a note', async (t) => {
  const decode = (hex: string, charset: string, isCut = false) =>
    decodeAnswer(Buffer.from(hex, 'hex'), `text/plain; charset=${charset}`, isCut);
  for (const [hex, charset, text] of [
    ['feff00680069', 'UTF-16', 'hi'],
    ['00680069', 'UTF-16', 'hi'],
    ['8c63b0a1', 'ks_c_5601-1987', '똠가'],
    ['82a0', 'cp932', 'あ'],
    ['d6d0', 'MS936', '中'],
    ['e9', 'latin-1', 'é'],
    ['c3a9', 'utf8mb4', 'é'],
  ] as const) {
    t.strictSame(decode(hex, charset), { text });
  }
  t.strictSame(decode('61e4b8', 'utf-8', true), { text: 'a' });
  t.match(decode('61e4b8', 'utf-8'), { text: 'a\ufffd', note: /not valid utf-8/ });
  t.match(decode('82', 'cp437'), { note: /cp437 is not supported/ });
  for (const text of ['<?xml version="1.0" encoding="ISO-8859-1"?><a>é</a>', '<meta charset=windows-1252>é']) {
    t.strictSame(decodeAnswer(Buffer.from(text, 'latin1'), 'text/html', false), { text });
  }
});
