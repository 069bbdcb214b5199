/** `npm run e2e -- mailbox [MESSAGES [KILLS]]`: runs mailbox-load.ts, by default with 50,000 messages and 8 kills. */

import type { Usage } from '../processes.js';
import { mailboxLoad, messagesMin, windows } from './mailbox-load.js';

const print = (line: string): boolean => process.stdout.write(`${line}\n`);
const [messages = 50_000, kills = 8] = process.argv.slice(2).map(Number);
if (!(messages >= messagesMin && messages % windows === 0 && Number.isInteger(kills) && kills >= 0)) {
  process.stderr.write(`mailbox: give ${messagesMin} or more messages in steps of ${windows}, and a number of kills\n`);
  process.exit(2);
}

const { wrong, restarts, repeated, cpuMs, usedBytes } = await mailboxLoad(messages, kills, print);
const sum = ({ server, workers }: Usage): number => server + workers;
print(`${messages} messages, ${restarts} restarts, ${repeated} repeated calls`);
for (const [name, usage] of Object.entries(cpuMs)) {
  const parts = `server ${usage.server.toFixed(0)} ms, workers ${usage.workers.toFixed(0)} ms`;
  const ratio = (sum(usage) / sum(cpuMs.second)).toFixed(2);
  print(`CPU time of the ${name} ${messages / windows} messages: ${parts}; ${ratio} times the second`);
}
const inMiB = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`;
for (const [name, { server, workers }] of Object.entries(usedBytes))
  print(`heap and buffers, ${name}: server ${inMiB(server)}, workers ${inMiB(workers)}`);
print(wrong.length === 0 ? "each message was handled once, in its sender's order" : `WRONG\n${wrong.join('\n')}`);
process.exitCode = wrong.length === 0 ? 0 : 1;
