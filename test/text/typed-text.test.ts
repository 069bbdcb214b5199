import { homedir } from 'node:os';
import { parsePath } from '../../src/text/paths.js';
import { orNone, parseChoice, parseFilledText, parseSwitch, undamaged } from '../../src/text/typed-text.js';
import t from '../support/tap.js';

t.test('values are read from copied text, and damaged text is refused', async (t) => {
  t.equal(parseFilledText('Asia/Shanghai '), 'Asia/Shanghai');
  t.equal(parseFilledText('\u00a0０ 8\u3000＊ * 1–5 '), '0 8 * * 1-5');
  t.equal(parseFilledText("'0 8 * * *'"), '0 8 * * *');
  t.throws(() => parseFilledText(' '), /a variable is unset/);
  t.equal(parseSwitch('YES'), true);
  t.equal(parseSwitch('off'), false);
  t.throws(() => parseSwitch('perhaps'), /on or off/);
  t.equal(parseChoice(['info', 'warn'])('INFO'), 'info');
  t.equal(orNone(Number)('None'), 'none');
  t.equal(undamaged('Müller'), 'Müller');
  t.throws(() => undamaged('M\ufffdller'), /not UTF-8/);
});

t.test('paths are parsed, and likely mistakes are refused with the reason', async (t) => {
  const isWindows = process.platform === 'win32';
  const right: [string, string][] = [
    ['~/jobs', `${homedir()}/jobs`],
    ['~', homedir()],
    isWindows ? ['file:///C:/my%20jobs', 'C:\\my jobs'] : ['file:///var/lib/my%20jobs', '/var/lib/my jobs'],
    ['./~/jobs', './~/jobs'],
    ['a b/数据', 'a b/数据'],
  ];
  for (const [text, path] of right) t.equal(parsePath(text), path, text);
  const wrong: [string, RegExp][] = [
    ['', /it is empty/],
    ['/x ', /leading or trailing whitespace/],
    ['/x\r', /leading or trailing whitespace/],
    ['"/x"', /quotes around it/],
    ['“/x”', /quotes around it/],
    ['$HOME/x', /a variable, which is not expanded/],
    // biome-ignore lint/suspicious/noTemplateCurlyInString: as a shell writes it
    ['${HOME}/x', /a variable, which is not expanded/],
    ['%APPDATA%\\x', /a variable, which is not expanded/],
    ['~root/x', /another user's home/],
    [isWindows ? 'file:///no-drive' : 'file://server/x', /not the URL of a file/],
    ['a\0b', /control character/],
    ['/var/lib/$USER/taskd', /it contains a variable/],
    ['/var/$(hostname)', /it contains a variable/],
    ['s3://bucket/jobs', /it is a URL/],
    ['/var/lib/ta\u200bskd', /an invisible character/],
    ...(isWindows ? [] : [['C:\\taskd', /a Windows path/] as [string, RegExp]]),
  ];
  for (const [text, message] of wrong) t.throws(() => parsePath(text), message, text);
});
