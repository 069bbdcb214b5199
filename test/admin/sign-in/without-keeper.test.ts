import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import { SessionManager } from '../../../src/admin/operations/sessions.js';
import { SignIn } from '../../../src/admin/sign-in/sign-in.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { Principal } from '../../../src/net/rpc/access.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import t from '../../support/tap.js';

t.test('while no session can be stored, a token still signs in, but a link does not', async (t) => {
  const sessions = new SessionManager(() => Promise.reject(new TaskdError(ErrorCode.STORAGE_FULL, 'the disk is full')));
  const signIn = new SignIn({
    access: { check: async () => new Principal('ann', ['view'], () => undefined) },
    authority: 'sha256:cluster1',
    names: { sessions, close: async () => {} },
    provider: undefined,
    logger: silentLogger,
    clock: nodeRuntime(silentLogger).clock,
  });
  const response = new ServerResponse(new IncomingMessage(new Socket()));
  await t.rejects(signIn.begin(response, { link: 'secret' }), /the disk is full/);
  t.strictSame(await signIn.begin(response, { token: 'TOKEN' }), { name: 'ann', rights: ['view'] });
  t.equal(response.getHeader('set-cookie'), 'taskd-session-cluster1=TOKEN; Max-Age=3600; HttpOnly; SameSite=Strict');
});
