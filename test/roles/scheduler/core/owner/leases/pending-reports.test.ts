import { replayRulesNewest } from '../../../../../../src/model/replay-rules.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { appId, encode, Harness, Outcome } from '../../harness.js';

t.test(
  "a report that arrives before the Acquire is read back doesn't mark the run's next lease as ended",
  async (t) => {
    const h = new Harness();
    h.acquire();
    h.worker('w');
    h.client(encode.submit({ retry: { attemptsMax: 3 } }));
    const { run, token } = h.dispatch();
    const report = { run, token, outcome: Outcome.OUTCOME_FAILED, retryAfterMs: 0 };
    const acquire = h.core.acquire('next', 'host', 1, Uint8Array.of(9), replayRulesNewest);
    h.core.attach({ sessionId: 99, appId, workerId: 'w', incarnation: 1, processors: ['p'], capacity: 1, weight: 0 });
    const repeated = h.core.report(99, [report]);
    // The former owner has written the report too.
    h.append([encode.report(report), acquire, ...repeated], BatchClass.OWNER);
    h.pass(100, [h.worker('other')]);
    const retry = h.dispatch();
    h.worker('other');
    t.match(h.take('dispatch'), [{ token: retry.token }], 'the lease is sent again on a new session');
  },
);
