import { describeThrown } from '../../src/base/thrown.js';
import t from '../support/tap.js';

const firstLine = (message: string): string => describeThrown(message, 500).split('\n')[0]!;

t.test("an error's text keeps a URL, but not the values of its secret parameters", async (t) => {
  const names = [
    'api_key',
    'apiKey',
    'API-KEY',
    'key',
    'token',
    'access_token',
    'client_secret',
    'X-Amz-Signature',
    'sig',
  ];
  for (const name of names) {
    t.equal(
      firstLine(`GET https://shop.test/a?${name}=hu.sh%3D&page=2 failed`),
      `GET https://shop.test/a?${name}=[redacted]&page=2 failed`,
    );
  }
  const texts = [
    [
      'no answer from /v1/rates?base=EUR&appid=hush (refused)',
      'no answer from /v1/rates?base=EUR&appid=[redacted] (refused)',
    ],
    ['(https://a.test/?token=hush): 401', '(https://a.test/?token=[redacted]): 401'],
    [
      '{"url":"https://a.test/?next=https://b.test/?key=hush"}',
      '{"url":"https://a.test/?next=https://b.test/?key=[redacted]"}',
    ],
    ['jdbc:sqlserver://db;user=ann;password=hush', 'jdbc:sqlserver://db;user=ann;password=[redacted]'],
  ];
  for (const [given, stored] of texts) t.same([firstLine(given!), firstLine(stored!)], [stored, stored]);
  for (const text of ['https://a.test/?monkey=1&sort_key=name&max_tokens=5', 'the key=order-7 is taken']) {
    t.equal(firstLine(text), text);
  }
});
