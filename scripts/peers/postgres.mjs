import { once } from 'node:events';
import { chownSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { freePort, peer, start } from './peer.mjs';

const remedy = 'install PostgreSQL, and add its folder of programs to PATH (on Debian: /usr/lib/postgresql/*/bin)';
const nobody = 65_534;

/** Like `peer`, but calls `work(url, keep, server)` for a new PostgreSQL with `fsync` and `synchronous_commit` on. */
export function peerOnPostgres(work) {
  return peer(async (folder, keep) => {
    // PostgreSQL refuses to run as root.
    const user = process.getuid() === 0 ? { uid: nobody, gid: nobody } : {};
    if (user.uid !== undefined) chownSync(folder, nobody, nobody);
    const options = { ...user, cwd: folder };
    const setup = await start('initdb', ['-D', folder, '-U', 'bench', '-A', 'trust', '--no-sync'], remedy, options);
    if ((await once(setup, 'close'))[0] !== 0) throw new Error(`initdb: ${setup.lines.join(' / ')}`);
    const port = await freePort();
    const argv = ['-D', folder, '-p', String(port), '-h', '127.0.0.1', '-k', folder];
    const server = keep(await start('postgres', argv, remedy, options));
    while (!server.lines.some((line) => line.includes('ready to accept connections'))) {
      if (server.exitCode !== null) throw new Error(`postgres: ${server.lines.join(' / ')}`);
      await delay(50);
    }
    try {
      return await work(`postgresql://bench@127.0.0.1:${port}/postgres`, keep, server);
    } finally {
      // An immediate shutdown, which also ends the server's other processes.
      server.kill('SIGQUIT');
      await once(server, 'exit');
    }
  });
}
