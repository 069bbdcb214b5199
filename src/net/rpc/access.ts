/**
 * The rights of tokens. By default, servers that only listen on loopback don't check tokens.
 *
 * | right             | allows                                                                                   |
 * | ----------------- | ---------------------------------------------------------------------------------------- |
 * | `admin`           | everything                                                                               |
 * | `node`            | everything, and to join the cluster as a server                                          |
 * | `view`            | to see all apps, runs, topics and groups                                                 |
 * | `manage:APP`      | to change the jobs of an app, and everything that `submit:APP` allows                    |
 * | `submit:APP`      | to submit, see and cancel runs                                                           |
 * | `read:APP`        | to see the app's jobs, runs, logs and settings, which each right for the app allows      |
 * | `work:APP`        | to run a worker for the app                                                              |
 * | `produce:TOPIC`   | to store records                                                                         |
 * | `consume:TOPIC`   | to read records, to commit offsets, and to store retries and dead letters                |
 * | `register:SERVICE`| to register instances of the service                                                     |
 *
 * A `*` at the end of a name matches any characters: `submit:*`, `work:mail-*`.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { nameLengthMax } from '../../base/limits.js';
import { allows, allowsAll, isClusterName, type Verb, verbs } from '../../base/rights.js';
import type { AuthRole, Method } from '../wire/methods.js';

export type { Verb };

const wholeRights: ReadonlySet<string> = new Set(['admin', 'node', 'view']);

/**
 * Each method has a `role` that says who may call it (see proto/methods.proto). This table lists the verbs that grant
 * each role. A verb is the part of a right before the colon, such as `submit` in `submit:mail`.
 *
 * A token needs one of the verbs that are listed for the role. If the token has none of them, the error message
 * suggests the first verb. `undefined` allows every token. An empty list allows only administrators and servers of the
 * cluster.
 */
const verbsOf: Readonly<Record<AuthRole, readonly Verb[] | undefined>> = {
  none: undefined,
  observer: undefined,
  submitter: ['submit', 'manage', 'work'],
  worker: ['work'],
  // `consume` is included because consumers write retries and dead letters.
  producer: ['produce', 'consume'],
  consumer: ['consume'],
  member: ['register'],
  node: [],
  admin: [],
};

/**
 * Placeholders for error messages, used if the name of the app, topic or service is unknown: `submit:APP`, for example.
 * The docs use the same placeholders.
 */
const sampleNames: Readonly<Record<Verb, string>> = {
  manage: 'APP',
  submit: 'APP',
  read: 'APP',
  work: 'APP',
  produce: 'TOPIC',
  consume: 'TOPIC',
  register: 'SERVICE',
};

/** Returns the name of the app, topic or service in a request. Returns undefined if the request has none. */
function nameIn(read: () => unknown): string | undefined {
  try {
    const request = read() as { app?: string; topics?: string[]; service?: string; instance?: { service?: string } };
    const name = request.app || request.topics?.[0] || request.service || request.instance?.service;
    return typeof name === 'string' && name.length <= nameLengthMax ? name : undefined;
  } catch {
    return undefined;
  }
}

/** True if `text` is one of the rights in the table above. */
export function isRight(text: string): boolean {
  const [verb, name, ...more] = text.split(':');
  if (name === undefined) return wholeRights.has(text);
  return verbs.some((each) => each === verb) && more.length === 0 && /^[^*]+\*?$|^\*$/.test(name);
}

/** If `right` has no effect, returns the reason. Otherwise returns undefined. */
export function uselessRight(right: string): string | undefined {
  const name = right.slice(right.indexOf(':') + 1);
  if (!isClusterName(name)) return undefined;
  return `"${name}" belongs to the cluster itself, and only --admin and --node allow using it`;
}

/** The holder of a valid token. */
export class Principal {
  /** The name that the token was issued to, for logs and errors. */
  readonly name: string;
  readonly rights: readonly string[];
  /** Returns the reason why the token is no longer valid, or undefined while it is valid. */
  readonly endedBy: (wallMs: number) => string | undefined;
  /** True for administrators and for servers of the cluster: they may do everything. */
  readonly isServer: boolean;
  /** The id of the token, for logs. */
  readonly id: string;

  constructor(name: string, rights: readonly string[], endedBy: (wallMs: number) => string | undefined, id = '') {
    this.id = id;
    this.name = name;
    this.rights = rights;
    this.endedBy = endedBy;
    this.isServer = allowsAll(rights);
  }

  /** True if the token allows `verb` for the app, topic or service `name`. */
  may(verb: Verb, name: string): boolean {
    return this.isServer || allows(this.rights, verb, name);
  }

  /** Throws FORBIDDEN if the token doesn't allow `verb` for the app `app`. The message names `what`. */
  demand(verb: Verb, app: string, what = 'this operation'): void {
    if (!this.may(verb, app)) throw this.forbidden(`${what} in the app "${app}"`, `${verb}:${app}`);
  }

  /** True if the token may see the jobs and runs of `app`. */
  maySee(app: string): boolean {
    return this.rights.includes('view') || this.may('read', app);
  }

  /** Throws FORBIDDEN unless `maySee(app)`. */
  demandSight(app: string): void {
    if (!this.maySee(app)) throw this.forbidden(`viewing the app "${app}"`, `read:${app} or view`);
  }

  /** True if the token has a verb that grants `role`, for any name. */
  hasRole(role: AuthRole): boolean {
    const wanted = verbsOf[role];
    if (this.isServer || wanted === undefined) return true;
    return wanted.some((verb) => this.rights.some((right) => right.startsWith(`${verb}:`)));
  }

  /**
   * Returns an error if the token has no right for this method, otherwise undefined. Only the verb is checked here,
   * such as `submit` in `submit:mail`. The method's handler must check whether the token has the right for the
   * requested app, topic or service. `read` decodes the request, so that the error message can name the app, topic or
   * service.
   */
  refusal(method: Method, read: () => unknown): TaskdError | undefined {
    if (this.hasRole(method.role)) return undefined;
    const verb = verbsOf[method.role]?.[0];
    return this.forbidden(method.name, verb === undefined ? 'admin' : `${verb}:${nameIn(read) ?? sampleNames[verb]}`);
  }

  /** Creates the error for a call that needs the right `wanted`, which is also its `hint`. */
  forbidden(what: string, wanted: string): TaskdError {
    const rights = this.rights.join(' ');
    return refusalFor(`the token "${this.name}" does not allow ${what}: it has the rights ${rights}`, wanted);
  }
}

const beforeWanted = ', and this needs ';

function refusalFor(problem: string, wanted: string): TaskdError {
  const text = problem + beforeWanted + wanted;
  const remedy =
    "use an administrator's token, or run taskctl on the machine of a server with the cluster's keys. There, " +
    "run it as the same user as taskd, set TASKD_DATA to taskd's data folder, and unset TASKD_SERVER";
  return new TaskdError(ErrorCode.FORBIDDEN, wanted === 'admin' ? `${text}: ${remedy}` : text, { hint: wanted });
}

/** The same refusal, for a call that needs the right `wanted`. */
export function withWanted({ message }: TaskdError, wanted: string): TaskdError {
  return refusalFor(message.split(beforeWanted, 1)[0]!, wanted);
}

/** Checks the tokens of new connections. */
export interface AccessControl {
  /** Rejects with UNAUTHENTICATED if the token is invalid. The message says why, but never contains the token. */
  check(token: string): Promise<Principal>;
}
