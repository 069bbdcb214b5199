import { errorLine } from '../../src/base/error-text.js';
import t from '../support/tap.js';

t.test('errorLine finds the line that names the error', async (t) => {
  const heading = 'Traceback (most recent call last):';
  const frames = `${heading}\n  File "a.py", line 1, in f\n    g()\n`;
  t.equal(errorLine(''), '');
  t.equal(errorLine('Error: no\n    at f (a.js:1:1)'), 'Error: no');
  t.equal(errorLine(`${frames}ValueError: no`), 'ValueError: no');
  t.equal(errorLine(`${frames}ValueError: 1 error\nname\n  is required`), 'ValueError: 1 error');
  t.equal(errorLine(`${frames}KeyError: 1\n\nDuring handling…\n\n${frames}ValueError: no`), 'ValueError: no');
  const group = `  + Exception Group ${heading}\n  |   File "a.py"\n  | ExceptionGroup: all\n  +-+--- 1 ---\n    | ${heading}`;
  t.equal(errorLine(group), 'ExceptionGroup: all');
  t.equal(errorLine(frames), heading, 'a text that was cut before the exception');
});
