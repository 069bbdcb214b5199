/**
 * Uses the library as a program on Windows does: `node situations.js SERVERS FOLDER DIGESTS`. DIGESTS is JSON, and names
 * folders that were stored on Linux. Prints each situation's outcome, and then acts as if its console had closed.
 */
import fs from 'node:fs';
import { join } from 'node:path';
import { Program } from '../../../scripts/support/programs.js';
import { TaskdClient } from '../../../src/client/client.js';
import { callbackKey } from '../../../src/processors/http/callbacks.js';
import { absolutePattern, exclusionTest, selectionOf } from '../../../src/programs/patterns.js';
import { endByHangup, onHangup } from '../../../src/programs/taskd/hangup.js';
import { Staged } from '../../../src/runtime/node/local-files.js';
import { followLog } from '../../../src/worker/attempts/follow-log.js';

const [servers, folder, json] = process.argv.slice(2) as [string, string, string];
const digests = JSON.parse(json) as Record<string, string>;
const client = new TaskdClient({ servers });
const at = (name: string): string => join(folder, name);

async function get(artifact: string, name: string): Promise<string[]> {
  await client.artifacts.get('reports', digests[artifact]!, at(name));
  return fs.readdirSync(at(name));
}

const situations: Record<string, () => Promise<unknown>> = {
  together: () => Promise.all([1, 2, 3].map(() => get('plain', 'cache'))),
  emptyFolder: () => fs.promises.mkdir(at('empty')).then(() => get('plain', 'empty')),
  executableTwice: () => get('executable', 'tools').then(() => get('executable', 'tools')),
  otherContent: () => get('plain', 'tools'),
  colon: () => get('colon', 'times'),
  link: () => get('link', 'linked'),
  async openFile() {
    const reader = await fs.promises.open(at('open.txt'), 'w');
    const staged = new Staged(at('open.txt'));
    staged.create('', Buffer.from('new'));
    await Promise.all([staged.publish(), reader.close()]);
    return fs.readFileSync(at('open.txt'), 'utf8');
  },
  async followLog() {
    const lines: unknown[] = [];
    const context = { log: (line: unknown): void => void lines.push(line) };
    await followLog(context, at('job.log'), () => fs.writeFileSync(at('job.log'), 'one\r\ntwo\r\n'));
    return lines;
  },
  async patterns() {
    const patterns = [absolutePattern('logs\\**\\*.log', 'C:\\shop [1]')];
    const { matches } = selectionOf(patterns, exclusionTest(['private'], patterns));
    return ['a.log', 'private/a.log'].map((name) => matches(`C:/shop [1]/logs/${name}`));
  },
  callbackKey: async () => callbackKey(at('key')).length,
  async orderlyStop() {
    const code = "process.on('SIGTERM', () => process.exit(7)); setInterval(() => {}, 1e6); console.log('up')";
    const program = new Program('child', '--eval', [code]);
    await program.waitFor('it was up', (line) => line);
    return (await program.stop()).code;
  },
};

const outcomes: Record<string, string> = {};
for (const [name, play] of Object.entries(situations)) outcomes[name] = String(await play().catch(String));
await client.close();
fs.writeSync(1, JSON.stringify(outcomes));
onHangup({ closed: endByHangup, received: () => {} });
process.emit('SIGHUP', 'SIGHUP');
