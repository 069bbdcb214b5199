/** The command line of `taskd --role=xxl-gateway`, and its token. */

import { Command } from 'commander';
import { type HostRule, parseHostRule } from '../../../gateway/executor-hosts.js';
import { type Address, formatAddress, isLoopback, parseAddress } from '../../../runtime/net.js';
import type { Environment } from '../../../runtime/process.js';
import { type AdmittedUsers, parseLocalUsers } from '../../../text/accounts.js';
import { InputError } from '../../../text/input-error.js';
import { parseCount } from '../../../text/quantities.js';
import { capacityMax } from '../../../worker/worker.js';
import { adminPortOption, type ClientFlags, each, parseCommand, roleOption, serverOption } from '../client-flags.js';

export interface GatewayFlags extends ClientFlags {
  readonly listen: Address;
  readonly allowHost: HostRule[];
  readonly goExecutor?: string[];
  readonly slots: number;
  readonly localUsers?: AdmittedUsers;
}

const epilogue = `
TASKD_XXL_TOKEN is the executors' access token. Beyond loopback it is required, and must not be default_token.
--allow-host may be repeated. A host without a port allows all its ports. See docs/reference/rules/xxl-gateway.md.

Example:
  TASKD_XXL_TOKEN=… taskd --role=xxl-gateway --listen 10.0.0.7:8080 --allow-host 10.0.0.0/16

Signals: SIGTERM or SIGINT stops the gateway. The executors keep working, and the next gateway adopts their attempts.
Exit codes: 0 stopped normally, 1 failed, 2 invalid flag or variable, 5 the server refuses the token, 9 address unusable.`;

/** Parses and checks the gateway's flags. If it prints an error or the help, it then throws a `CommanderError`. */
export function parseGatewayFlags(argv: readonly string[]): GatewayFlags {
  const command = new Command('taskd --role=xxl-gateway')
    .description("Takes the place of XXL-JOB's admin, so that its executors work for taskd unchanged.")
    .addOption(roleOption('xxl-gateway', 'a gateway'))
    .addOption(serverOption())
    .requiredOption('--listen <host:port>', 'where executors reach this gateway', parseListen)
    .requiredOption(
      '--allow-host <host>',
      'a network or host whose executors may register, such as 10.0.0.0/8 or *.jobs.example.com',
      each(parseHostRule),
    )
    .option('--slots <n>', 'maximum number of concurrent runs on each executor', parseCount(1, capacityMax), 64)
    .option(
      '--go-executor <app|url>',
      "send these executors one run of a handler at a time, even if they aren't recognised as Go's; may be repeated",
      each(String),
    )
    .option(
      '--local-users <users>',
      'on Linux, without a secret token: the accounts that the gateway answers besides its own and root, as user names or uids separated by commas, or all',
      parseLocalUsers,
    )
    .addOption(adminPortOption());
  return parseCommand(command, 'xxl-gateway', epilogue, argv).opts<GatewayFlags>();
}

/** Returns the executors' access token, or '' for none. Throws an `InputError` if it can't protect `listen`. */
export function accessToken(environment: Environment, listen: Address): string {
  const token = environment.TASKD_XXL_TOKEN?.trim() ?? '';
  if (/[^ -~]/.test(token)) throw new InputError('TASKD_XXL_TOKEN must have only printable ASCII characters');
  if (isLoopback(listen.host) || isSecret(token)) return token;
  const problem = token === '' ? 'is not set' : "is XXL-JOB's default, which is public";
  throw new InputError(
    `other machines can reach ${formatAddress(listen)}, but TASKD_XXL_TOKEN ${problem}: set it to a secret, and give the executors the same access token`,
  );
}

export function isSecret(token: string): boolean {
  return token !== '' && token !== 'default_token';
}

function parseListen(text: string): Address {
  const address = parseAddress(text);
  if (address !== undefined) return address;
  throw new InputError('give a host and a port, such as 10.0.0.7:8080.');
}
