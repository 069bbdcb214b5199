/**
 * Answers WRONG_NODE if a call needs a role that this process doesn't have. The client then looks the server up again.
 * A client may have cached an address at which another server now runs, for example after containers were restarted.
 * The default answer, UNKNOWN_METHOD, would mean that the server is too old, and the client would not retry.
 */
import { ErrorCode, Retry, TaskdError } from '../base/errors.js';
import type { RpcServer } from '../rpc/server.js';
import { methods } from '../wire/methods.js';
import type { Role } from './settings.js';

/** The role that serves each service. See wire/methods.ts. */
const roleOf: Readonly<Record<number, Role>> = {
  2: 'broker',
  3: 'broker',
  4: 'scheduler',
  5: 'scheduler',
  7: 'scheduler',
  8: 'broker',
  9: 'broker',
};

/** Call this when the roles have registered their handlers. */
export function refuseAbsentRoles(server: RpcServer, roles: readonly Role[]): void {
  for (const method of methods.values()) {
    const role = roleOf[method.id >> 8];
    if (role === undefined || roles.includes(role) || server.serves(method)) continue;
    const message = `${method.name} needs a ${role}, but this server's roles are ${roles.join(', ')}: look the ${role} up again`;
    const error = new TaskdError(ErrorCode.WRONG_NODE, message, { retry: Retry.OTHER });
    if (method.shape === 'call') server.onCall(method, (_request, call) => call.fail(error));
    else if (method.shape === 'stream') server.onStream(method, (_request, stream) => stream.end(error));
  }
}
