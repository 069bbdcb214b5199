import { LogCopy } from '../../src/gateway/log-copy.js';
import { LongAnswer } from '../../src/gateway/long-answer.js';
import { AttemptLog } from '../../src/worker/attempts/attempt-log.js';
import t from '../support/tap.js';

for (const pageLines of [1_000, 1e6]) {
  t.test(`a burst in the middle of a log keeps both ends, with pages of ${pageLines} lines`, async (t) => {
    const lines = Array.from({ length: 90_000 }, (_, i) => String(i).padEnd(100));
    const log = new AttemptLog(1, 1);
    let timeMs = 0;
    const copy = new LogCopy(0, {
      read: async (from) => {
        const page = lines.slice(from - 1, from - 1 + pageLines);
        const payload = { toLineNum: from - 1 + page.length, logContent: page.join('\n') };
        return { kind: 'reply', code: 200, message: '', payload };
      },
      write: (line) => log.add({ ...line, timeMs }),
      gaveUp: (why) => t.fail(why),
    });
    for (; timeMs < 3_000; timeMs += 1_000) await copy.poll();
    lines.push('later');
    await copy.copy();
    copy.end();
    log.end();
    const kept = log.take(Number.POSITIVE_INFINITY);
    t.same([kept[0]!.text, kept.at(-2)!.text, kept.at(-1)!.text], [lines[0], ...lines.slice(-2)]);
    t.equal(kept.length - 1 + kept[1_000]!.cut!, lines.length);
  });
}

t.test('a shortened answer is JSON, wherever its chunks end', async (t) => {
  for (let shift = 0; shift < 16; shift++) {
    const body = Buffer.from(`"${' '.repeat(shift)}first${'\\u597d\\\\\\"好x\\n'.repeat(150_000)}last"`);
    const answer = new LongAnswer();
    for (let at = 0; at < body.length; at += 65_536) answer.add(body.subarray(at, at + 65_536));
    t.ok(/^ *first.*bytes are missing here.*last$/s.test(JSON.parse(answer.text())));
  }
});
