/**
 * Answers WRONG_NODE if a call needs a role that this process doesn't have. Such calls come from clients with an
 * outdated address, for example after containers were restarted. WRONG_NODE makes the client look the server up again.
 *
 * Without this module, the answer would be UNKNOWN_METHOD. The client would not retry after that.
 */
import { ErrorCode, Retry, TaskdError } from '../base/errors.js';
import type { RpcServer } from '../net/rpc/server.js';
import { methods } from '../net/wire/methods.js';
import type { Role } from './role-names.js';

/** Maps a service number (the high byte of a method id, see proto/methods.proto) to the role that serves it. */
const roleOf: Readonly<Record<number, Role>> = {
  2: 'broker',
  3: 'broker',
  4: 'scheduler',
  5: 'scheduler',
  7: 'scheduler',
  8: 'broker',
  9: 'broker',
};

/** Registers the WRONG_NODE handlers. Call this after the process's own roles have registered their handlers. */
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
