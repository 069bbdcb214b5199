import { pemBlocks } from '../../../src/runtime/node/pem.js';
import t from '../../support/tap.js';

const block = (body: string): string => `-----BEGIN CERTIFICATE-----\n${body}\n-----END CERTIFICATE-----\n`;

t.test('PEM may be indented, and a block may be commented out', async (t) => {
  const text = block('AAAA').replace(/^(?=.)/gm, '  ') + block('BBBB').replace(/^(?=.)/gm, '# ') + block('CCCC');
  t.same(pemBlocks(Buffer.from(text)), [block('AAAA'), block('CCCC')]);
});
