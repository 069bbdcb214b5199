import { ErrorCode } from '../../../src/base/errors.js';
import { Principal } from '../../../src/net/rpc/access.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { CommandCheck } from '../../../src/roles/scheduler/rights.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import t from '../../support/tap.js';
import { encode, Harness, Outcome, stored } from './core/harness.js';

t.test("a worker's records need the right to work for the app of the lease", (t) => {
  const h = new Harness();
  h.acquire();
  h.worker('w', { incarnation: 5 });
  h.client(encode.submit({}));
  const { run, token } = h.dispatch();
  const records = {
    heartbeat: encode.alive('w', 5, [token]),
    report: encode.report({ run, token, outcome: Outcome.OUTCOME_SUCCEEDED }),
  };
  for (const [name, record] of Object.entries(records)) {
    for (const core of [h.core, h.replica()]) {
      const check = (right: string) => () =>
        new CommandCheck(
          new Principal('w', [right], () => undefined),
          { nameOf: () => 'shop', isUnread: () => false },
          core,
        ).record(stored(record, 0), BatchClass.WORKER);
      t.doesNotThrow(check('work:shop'), name);
      t.throws(check('work:mail'), { code: ErrorCode.FORBIDDEN, message: /work:shop/ }, name);
      t.throws(check('submit:shop'), { code: ErrorCode.FORBIDDEN }, name);
    }
  }
  t.end();
});

t.test('a token that may only read stores no records, not even those without an effect', async (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.submit({}));
  const check = (right: string) =>
    new CommandCheck(
      new Principal('v', [right], () => undefined),
      { nameOf: () => 'shop', isUnread: () => false },
      h.core,
    );
  // No run has this id.
  const cancel = { type: taskd.RecordType.RUN_CANCEL, value: taskd.RunCancel.encode({ run: 0 }).finish() };
  t.doesNotThrow(() => check('submit:mail').record(cancel, BatchClass.CLIENT));
  t.throws(() => check('view').record(cancel, BatchClass.CLIENT), { code: ErrorCode.FORBIDDEN });
  t.throws(() => check('view').batches(new Uint8Array(0)), { code: ErrorCode.FORBIDDEN });
});
