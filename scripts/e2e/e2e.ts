/**
 * `npm run e2e -- NAME [ARGUMENT...]` runs one of the scripts with real faults; test/README.md describes them. Without a
 * name, it runs all that this machine can, one after the other, and exits with 1 if one fails.
 *
 * A script exits with 2 if it can't begin, for example without root, and says what it needs.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { python, withDependencies } from '../cache/python.js';

interface Script {
  readonly file: string;
  /** Commands that succeed on a machine that can run the script. */
  readonly needs?: readonly string[];
  /** The command inside which the script runs. */
  readonly inside?: string;
  /** Installs what the script needs, before it loses the network. */
  install?(): Promise<unknown>;
}

const cannotBegin = 2;
const namespaces = 'unshare --map-root-user --net --mount';
const onHosts = { inside: namespaces, needs: [`${namespaces} ip link`] };

const scripts = new Map<string, Script>([
  ['agent', { file: 'agent/e2e-agent.js', needs: ['logrotate --version'] }],
  ['beside', { file: 'beside/e2e-beside.js' }],
  ['budgets', { file: 'budgets/e2e-budgets.js' }],
  ['commands', { file: 'e2e-commands.js' }],
  ['deploy', { file: 'deploy/e2e-deploy.js' }],
  ['full', { file: 'e2e-full.js' }],
  ['hosts', { file: 'hosts/e2e-hosts.js', ...onHosts }],
  ['kafka', { file: 'kafka/e2e-kafka.js' }],
  ['keycloak', { file: 'keycloak/e2e-keycloak.js', needs: ['mvn --version'] }],
  ['keys', { file: 'e2e-keys.js' }],
  ['kill', { file: 'e2e-kill.js' }],
  ['mailbox', { file: 'mailbox/e2e-mailbox.js' }],
  ['map', { file: 'e2e-map.js' }],
  ['memory', { file: 'e2e-memory.js' }],
  ['outages', { file: 'e2e-outages.js' }],
  ['outbox', { file: 'outbox/e2e-outbox.js' }],
  ['pools', { file: 'e2e-pools.js' }],
  [
    'power',
    {
      file: 'power/e2e-power.js',
      inside: 'unshare --mount',
      needs: ['unshare --mount losetup --find', 'mkfs.ext4 -V'],
    },
  ],
  ['registry', { file: 'e2e-registry.js' }],
  ['replicas', { file: 'replicas/e2e-replicas.js', ...onHosts }],
  ['rollback', { file: 'replicas/e2e-rollback.js' }],
  ['split', { file: 'split/e2e-split.js' }],
  ['toolchains', { file: 'toolchains/e2e-toolchains.js' }],
  ['undo', { file: 'undo/e2e-undo.js' }],
  ['upgrade', { file: 'replicas/e2e-upgrade.js', ...onHosts, install: () => withDependencies(python, []) }],
  ['xxl', { file: 'xxl/e2e-xxl.js', needs: ['mvn --version', 'python3 -m ensurepip --version'] }],
]);

function succeeds(command: string): boolean {
  const [program, ...args] = command.split(' ');
  return spawnSync(program!, args).status === 0;
}

/** Resolves with the script's exit code. */
async function run(name: string, args: readonly string[]): Promise<number> {
  const script = scripts.get(name);
  if (script === undefined)
    return refuse(`there is no script "${name}": give one of ${[...scripts.keys()].join(', ')}`);
  const failing = script.needs?.find((command) => !succeeds(command));
  if (failing !== undefined) return refuse(`${name} needs a machine on which "${failing}" works`);
  await script.install?.();
  const file = join(import.meta.dirname, script.file);
  const [program, ...rest] = [...(script.inside?.split(' ') ?? []), process.execPath, file, ...args];
  const [code] = await once(spawn(program!, rest, { stdio: 'inherit' }), 'exit');
  return code ?? 1;
}

function refuse(problem: string): number {
  process.stderr.write(`e2e: ${problem}\n`);
  return cannotBegin;
}

async function runAll(): Promise<number> {
  let summary = '';
  let hasFailed = false;
  for (const name of scripts.keys()) {
    if (isInterrupted) break;
    process.stdout.write(`\n== ${name}\n`);
    const beganMs = performance.now();
    const code = await run(name, []);
    hasFailed ||= code !== 0 && code !== cannotBegin;
    const verdict = code === 0 ? 'ok     ' : code === cannotBegin ? 'not run' : 'FAIL   ';
    summary += `${verdict} ${name} (${Math.round((performance.now() - beganMs) / 1_000)} s)\n`;
  }
  process.stdout.write(`\n${summary}`);
  return hasFailed || isInterrupted ? 1 : 0;
}

// Ctrl-C reaches the script too. Wait until it has cleaned up.
let isInterrupted = false;
process.on('SIGINT', () => (isInterrupted = true));
const [name, ...args] = process.argv.slice(2);
process.exitCode = await (name === undefined ? runAll() : run(name, args));
