import { ErrorCode } from '../../../src/base/errors.js';
import { consumerSettings } from '../../../src/client/consumer/consumer-options.js';
import t from '../../support/tap.js';

const given = { group: 'g', topics: ['orders'] };
const settingsOf = (options: object) => consumerSettings({ ...given, ...options });
const invalid = { code: ErrorCode.INVALID };

t.test('each number has its default and its range', async (t) => {
  for (const [name, usual, min, max] of [
    ['sessionTimeoutMs', 6_000, 1_000, 300_000],
    ['releaseTimeoutMs', 60_000, 100, 3_600_000],
    ['concurrency', 16, 1, 10_000],
    ['concurrencyPerKey', 1, 1, 10_000],
    ['batchRecords', 500, 1, 10_000],
    ['prefetchBytes', 32 * 2 ** 20, 2 ** 16, 2 ** 32],
    ['commitIntervalMs', 1_000, 10, 3_600_000],
    ['handlerTimeoutMs', 0, 0, 86_400_000],
    ['closeTimeoutMs', 30_000, 0, 3_600_000],
  ] as const) {
    const read = (value: number | undefined): number => settingsOf({ order: 'key', [name]: value })[name];
    t.same([undefined, min, max].map(read), [usual, min, max], name);
    for (const value of [min - 1, max + 1]) t.throws(() => read(value), invalid, `${name}: ${value}`);
  }
});

t.test('the other defaults', async (t) => {
  t.has(settingsOf({}), {
    from: 'earliest',
    stopAtEnd: false,
    assignor: 'sticky',
    instanceId: '',
    order: 'partition',
    autoCommit: true,
    hasRetries: true,
    retriesInPlace: 'keyed',
    outOfRange: undefined,
  });
  t.has(settingsOf({ retry: { delaysMs: [0], inPlace: false } }), { retryDelaysMs: [0], retriesInPlace: 'none' });
  t.has(settingsOf({ group: undefined, retry: false }), { hasRetries: false });
});

t.test('options that would be ignored or misread are refused', async (t) => {
  const ofGroups = [{ assignor: 'range' }, { instanceId: 'i' }, { autoCommit: false }, { retry: {} }];
  for (const options of [
    ...ofGroups.map((each) => ({ ...each, group: undefined })),
    { partitions: [0] },
    { stopAtEnd: true },
    { group: undefined, partitions: [1, 1] },
    { topics: ['a', 'a'] },
    { from: { offset: 1, timeMs: 1 } },
    { from: { offset: -1 } },
    { outOfRange: 'none' },
    { retry: { delaysMs: [-1] } },
    { retry: { delaysMs: Array(33).fill(1) } },
  ]) {
    t.throws(() => settingsOf(options), invalid, JSON.stringify(options));
  }
});
