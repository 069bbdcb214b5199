/** The accounts of the operating system that people name in flags. */
import { execFileSync } from 'node:child_process';
import { InputError } from './input-error.js';
import { plainText } from './typed-text.js';

export interface User {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly home: string;
}

/** The value of `--local-users`: uids, or everyone. */
export type AdmittedUsers = readonly number[] | 'all';

const uidMax = 2 ** 32 - 2;

/** Looks up a user with `getent`, which also finds users in LDAP and other directory services. */
export function lookUpUser(given: string): User {
  try {
    const entry = execFileSync('getent', ['passwd', '--', given], { encoding: 'utf8', stdio: 'pipe' });
    const [name, , uid, gid, , home] = entry.split(':');
    return { name: name!, uid: Number(uid), gid: Number(gid), home: home! };
  } catch (error) {
    const problem =
      (error as NodeJS.ErrnoException).code === 'ENOENT'
        ? `the program getent is needed to look up the user ${given}: install it`
        : `there is no user ${JSON.stringify(given)} on this machine: correct the name, or create the user`;
    throw new InputError(problem);
  }
}

/** A uid needs no entry in the list of users: in a container it often has none. */
export function parseLocalUsers(text: string): AdmittedUsers {
  const users = plainText(text)
    .split(',')
    .map((user) => user.trim());
  if (users.length === 1 && users[0]!.toLowerCase() === 'all') return 'all';
  if (users.some((user) => /^$|^all$/i.test(user) || Number(user) > uidMax)) {
    throw new InputError('give user names or uids, separated by commas, or only "all"');
  }
  // Other systems don't say who owns a connection, and may lack getent.
  if (process.platform !== 'linux') return [];
  return users.map((user) => (/^\d+$/.test(user) ? Number(user) : lookUpUser(user).uid));
}
