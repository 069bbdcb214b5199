import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import { replayRulesNewest } from '../../../../src/model/replay-rules.js';
import { Principal } from '../../../../src/net/rpc/access.js';
import type { Peer, ServerCall } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import type { BoundApp } from '../../../../src/roles/scheduler/apps/app-table.js';
import { StepStore } from '../../../../src/roles/scheduler/steps/step-store.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness } from '../core/harness.js';

const { StepKind } = taskd;
const result = { kind: StepKind.STEP_KIND_RESULT, name: 'a' };
const notOwner = new TaskdError(ErrorCode.NOT_OWNER, 'not owned here');

/** A store whose records stay in `queued` until the test appends them. */
function start() {
  const h = new Harness();
  h.acquire();
  h.worker('w', { takesSteps: true });
  h.client(encode.submit({}));
  const { run, token } = h.dispatch();
  const queued: NewRecord[] = [];
  const store = new StepStore(h.core, {
    notOwner: () => notOwner,
    monotonicMs: () => 0,
    append: (records) => queued.push(...records),
  });
  const answers: unknown[] = [];
  const directory = {
    find: (name: string) => ({ shop: { appId }, mail: { appId: appId + 1 } })[name] as BoundApp | undefined,
    nameOf: () => 'shop',
    resolve: () => Promise.reject(new Error('no app may be created')),
  };
  const send = (step: taskd.Step.$Properties, sessionAppId = appId, rights = ['work:shop']): void => {
    const leases = [{ run, token, sequence: 1, steps: [step] }];
    const request = taskd.StoreStepsRequest.decode(taskd.StoreStepsRequest.encode({ leases }).finish());
    const call = {
      peer: { principal: new Principal('w', rights, () => undefined) } as Peer,
      reply: ({ leases }: taskd.IStoreStepsResponse) => void answers.push(leases![0]),
      fail: (error: unknown) => void answers.push(error),
    };
    store.store(
      request,
      { appId: sessionAppId, libraryRules: replayRulesNewest },
      { directory, childShard: () => 1 },
      call as ServerCall<taskd.IStoreStepsResponse>,
    );
  };
  return { h, store, queued, answers, send };
}

t.test('a step is answered only when it has been read back, and is not queued twice meanwhile', (t) => {
  const { h, store, queued, answers, send } = start();
  send(result);
  t.throws(() => send(result), { code: ErrorCode.BUSY });
  t.equal(queued.length, 1);
  const offset = h.nextOffset;
  store.appended(queued, [offset]);
  store.answerReplayed();
  t.same(answers, []);
  h.append(queued, BatchClass.OWNER);
  store.answerReplayed();
  t.match(answers, [{ indexes: [0], ids: [offset] }]);
  t.end();
});

t.test('a request fails when the shard is lost, and can be sent again', (t) => {
  const { h, store, answers, send } = start();
  send(result);
  store.failAll(notOwner);
  t.same(answers, [notOwner]);
  t.doesNotThrow(() => send(result));
  h.core.abandon();
  t.throws(() => send(result), { code: ErrorCode.NOT_OWNER });
  t.end();
});

t.test("a worker stores steps only for its app's leases, and calls only apps to which it may submit", (t) => {
  const { queued, answers, send } = start();
  const call = (app: string) => ({
    kind: StepKind.STEP_KIND_CALL,
    name: 'c',
    app,
    child: { processor: 'p', appId: 99 },
  });
  send(result, appId + 1);
  send(call('mail'));
  send(call('new'));
  t.match(answers, [
    { code: ErrorCode.CONFLICT },
    { code: ErrorCode.FORBIDDEN, message: /the call "c" is refused: .*submit:mail/ },
    { code: ErrorCode.FORBIDDEN, message: /submit:new/ },
  ]);
  t.same(queued, []);
  send(call('mail'), appId, ['work:shop', 'submit:mail']);
  t.equal(taskd.RunStep.decode(queued[0]!.value!).step!.child!.appId, appId + 1);
  t.end();
});
