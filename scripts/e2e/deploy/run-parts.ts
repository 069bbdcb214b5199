/** The half of e2e-deploy.ts that runs in the sandbox. */
import { hostname } from 'node:os';
import { parts } from './parts.js';
import { check, say, sh } from './shell.js';

if (hostname() !== 'sandbox' || (await sh('ip route show default')) !== '') {
  throw new Error('this runs only in the sandbox: use "npm run e2e -- deploy"');
}
for (const name of process.argv.slice(2)) {
  say(`\n${name}`);
  await parts[name]!().catch((error: unknown) => check(false, String(error)));
}
if (!process.exitCode || !process.env['HOLD']) process.exit();
say(`The sandbox stays until Ctrl-C. Its logs are in ${process.env['HOME']}/var/log.`);
setInterval(() => {}, 60_000);
