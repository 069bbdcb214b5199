import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { Caller } from '../../../src/net/rpc/caller.js';
import { OwnServer } from '../../../src/net/rpc/own-server.js';
import { Routes } from '../../../src/net/rpc/routes.js';
import type { ServerCall } from '../../../src/net/rpc/service.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { fetch, listOffsets } from '../../../src/net/wire/methods.js';
import { FileRegion } from '../../../src/runtime/file-region.js';
import type { FileHandle } from '../../../src/runtime/files.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { tester } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

/** `sent` gets the names of the methods that are called on the connection. */
function rig(handler: (request: taskd.FetchRequest, call: ServerCall<taskd.IFetchResponse>) => void) {
  const routes = new Routes();
  routes.onCall(fetch, handler);
  const sent: string[] = [];
  const network = { call: async ({ name }: { name: string }) => void sent.push(name) } as unknown as Caller;
  const server = new OwnServer(nodeRuntime(silentLogger), routes, tester, { host: '127.0.0.1', port: 1 }, [fetch]);
  return { caller: server.caller(network), sent };
}

t.test('only the listed methods need no connection, and their messages have all defaults', async (t) => {
  const { caller, sent } = rig(({ partitions, waitMs }, call) =>
    call.reply({ startId: partitions.length + waitMs }, [call.payload, Uint8Array.of(3)]),
  );
  const { message, payload } = await caller.call(fetch, { waitMs: 7 }, { payload: [Uint8Array.of(1, 2)] });
  t.same([message.startId, message.partitions, [...payload]], [7, [], [1, 2, 3]]);
  await caller.call(listOffsets, {});
  t.same(sent, [listOffsets.name]);
});

t.test('a sink gets the answer after the handler has returned, and a part even without a payload', async (t) => {
  const events: string[] = [];
  const { caller } = rig((_request, call) => {
    call.reply({});
    events.push('returned');
  });
  const sink = { begin: () => events.push('begin'), part: (bytes: Uint8Array) => events.push(`part ${bytes.length}`) };
  await caller.call(fetch, {}, { sink });
  t.same(events, ['returned', 'begin', 'part 0']);
});

t.test('errors arrive as they would on a connection', async (t) => {
  const refusal = new TaskdError(ErrorCode.NOT_LEADER, 'no', { retry: Retry.OTHER, hint: 'b:1' });
  const { caller } = rig(({ waitMs }, call) => {
    if (waitMs === 0) throw new Error('a bug');
    call.fail(refusal);
  });
  await t.rejects(caller.call(fetch, { waitMs: 1 }), { code: ErrorCode.NOT_LEADER, retry: Retry.OTHER, hint: 'b:1' });
  await t.rejects(caller.call(fetch, {}), { code: ErrorCode.INTERNAL });
});

t.test('an answer with a region of a file is released, and the call is repeated on the connection', async (t) => {
  let released = 0;
  const { caller, sent } = rig((_request, call) =>
    call.reply({}, [new FileRegion({} as FileHandle, 0, 1, () => released++)]),
  );
  await caller.call(fetch, {});
  t.same([released, sent], [1, [fetch.name]]);
});

t.test('at its deadline, a call fails and is cancelled', async (t) => {
  let released = 0;
  const { caller, sent } = rig((_request, call) =>
    call.onCancel(() => call.reply({}, [new FileRegion({} as FileHandle, 0, 1, () => released++)])),
  );
  await t.rejects(caller.call(fetch, {}, { deadlineMs: 1 }), { code: ErrorCode.DEADLINE, retry: Retry.OTHER });
  t.same([released, sent], [1, []]);
});
