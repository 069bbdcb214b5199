/** The OS users under which a worker runs commands. */
import { userInfo } from 'node:os';
import { lookUpUser, type User } from '../../text/accounts.js';
import { InputError } from '../../text/input-error.js';

/**
 * Returns the default user for commands, followed by the users in `others`. The default is `name`, or else the worker's
 * own user. Throws an `InputError` if a user is unknown, if the worker can't switch to that user, or if the
 * worker runs as root and `name` is undefined.
 */
export function usersOf(name: string | undefined, others: readonly string[]): User[] {
  const self = ownUser();
  if (name === undefined && self.uid === 0) {
    throw new InputError(
      'this worker runs as root: use --user to choose the user that runs its commands, or pass --user root to run them as root',
    );
  }
  return [name ?? self.name, ...others].map((each) => {
    const user = each === self.name ? self : lookUpUser(each);
    if (self.uid === 0 || user.uid === self.uid) return user;
    throw new InputError(
      `only root can run commands as ${each}, and this worker runs as ${self.name}: start it as root, or as ${each}`,
    );
  });
}

function ownUser(): User {
  try {
    const { username: name, uid, gid, homedir: home } = userInfo();
    return { name, uid, gid, home };
  } catch {
    // `userInfo` throws if the user id has no name, which can happen in a container.
    const uid = process.getuid!();
    return { name: String(uid), uid, gid: process.getgid!(), home: process.env['HOME'] ?? '/' };
  }
}
