/** Checks the environment variables whose names begin with TASKD_. */

import type { Environment } from '../../runtime/process.js';
import { passphraseFileVariable, passphraseVariable } from '../../server/security/passphrase.js';
import { settings } from './settings.js';

/**
 * Allowed variables that are not in `settings`. TASKD_SERVER is for taskctl, and TASKD_HTTP for HTTP clients. The
 * Kafka password and a backup's passphrase have no flag, because they are secrets.
 */
const foreign: ReadonlySet<string> = new Set([
  'TASKD_SERVER',
  'TASKD_HTTP',
  'TASKD_PACKAGE', // for the test server of the Python package
  'TASKD_KAFKA_PASSWORD',
  passphraseVariable,
  passphraseFileVariable,
]);

/**
 * Matches the variables that Kubernetes sets for a Service named `taskd` or `taskd-*`, in every container of its
 * namespace. Kubernetes also sets NAME_PORT, which can be a taskd setting too, such as TASKD_ADMIN_PORT. That variable
 * is recognised by its value, a URL such as `tcp://10.0.0.1:7400` (see `serviceUrl`).
 */
const serviceLinks =
  /^TASKD_(?:[A-Z0-9_]+_)?(?:SERVICE_HOST|SERVICE_PORT(?:_[A-Z0-9_]+)?|PORT_\d+_(?:TCP|UDP|SCTP)(?:_(?:PROTO|PORT|ADDR))?)$/;
const serviceUrl = /^(?:tcp|udp|sctp):\/\/\S+:\d+$/;

/** Removes the variables that Kubernetes sets for a Service named `taskd` or `taskd-*`. */
export function withoutServiceLinks(environment: Environment): Environment {
  const isLink = ([name, value = '']: [string, string | undefined]): boolean =>
    serviceLinks.test(name) || (name.endsWith('_PORT') && serviceUrl.test(value));
  return Object.fromEntries(Object.entries(environment).filter((each) => !isLink(each)));
}

/**
 * Returns an error message for each variable that begins with TASKD_ but is not a setting. Such a variable is probably
 * misspelt.
 */
export function unknownVariables(environment: Environment): string[] {
  const known = new Set<string>(Object.values(settings).map((setting) => setting.env));
  const faults: string[] = [];
  for (const [name, value] of Object.entries(environment)) {
    if (!name.startsWith('TASKD_') || known.has(name) || foreign.has(name)) continue;
    const shown = name.includes('PASS') ? 'set' : JSON.stringify(value);
    faults.push(`${name} is ${shown}: there is no such setting; unset it, or use one of ${[...known].join(', ')}`);
  }
  return faults;
}
