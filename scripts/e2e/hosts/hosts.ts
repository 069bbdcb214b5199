import { execFileSync } from 'node:child_process';
import { Program } from '../../support/programs.js';

const subnet = '10.77.0';

/**
 * Hosts of a private network: network namespaces on a bridge. The caller must be in a network namespace of its own, and
 * is a host of this network, too.
 */
export class Hosts {
  readonly #names: string[] = [];

  constructor() {
    // `ip netns` stores the names of the namespaces in /run.
    run('mount -t tmpfs tmpfs /run');
    run('ip link add name bridge type bridge');
    run('ip link set bridge up');
    run(`ip addr add ${subnet}.254/24 dev bridge`);
  }

  /** Adds a host and returns its address. */
  add(name: string): string {
    this.#names.push(name);
    const number = this.#names.length;
    const address = `${subnet}.${number}`;
    run(`ip netns add ${name}`);
    run(`ip link add out${number} type veth peer name eth0 netns ${name}`);
    run(`ip link set out${number} master bridge up`);
    run(`ip -n ${name} addr add ${address}/24 dev eth0`);
    run(`ip -n ${name} link set eth0 up`);
    run(`ip -n ${name} link set lo up`);
    return address;
  }

  /** Drops all packets to and from a host, or lets them pass again. The host's own link stays up. */
  cut(name: string, isCut: boolean): void {
    run(`ip link set out${this.#names.indexOf(name) + 1} ${isCut ? 'nomaster' : 'master bridge'}`);
  }

  /** Starts a program on a host. */
  start(host: string, script: string, argv: readonly string[], environment: Record<string, string> = {}): Program {
    return new Program(host, script, argv, environment, launcherFor(host));
  }
}

/** The command that runs a program on a host. */
export function launcherFor(host: string): string[] {
  return ['ip', 'netns', 'exec', host];
}

function run(command: string): void {
  const [name, ...argv] = command.split(' ');
  execFileSync(name!, argv, { stdio: ['ignore', 'ignore', 'inherit'] });
}
