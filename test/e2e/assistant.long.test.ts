/** Uses a copy of examples/assistant in a browser, with the real AI SDK. The test decides when the model sends each word. */
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { basename, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { cached } from '../../scripts/cache/cached.js';
import { browserMissing, startBrowser } from '../../scripts/support/browser.js';
import { freePort, Program, root, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { temporaryFolder } from '../support/broker-node.js';
import { npm } from '../support/packed.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';

const example = join(root, 'examples', 'assistant');

async function install(folder: string): Promise<void> {
  const manifest = readFileSync(join(example, 'package.json'), 'utf8');
  const installed = await cached('assistant', [manifest], (cache) => {
    writeFileSync(join(cache, 'package.json'), manifest);
    return npm(cache, 'install', '--ignore-scripts', '--no-audit', '--no-fund');
  });
  cpSync(installed, folder, { recursive: true });
  const local = ['node_modules', 'data', 'package-lock.json'];
  cpSync(example, folder, { recursive: true, filter: (path) => !local.includes(basename(path)) });
  symlinkSync(root, join(folder, 'node_modules', 'taskd'), 'junction');
}

function edit(file: string, old: string, replacement: string): void {
  const source = readFileSync(file, 'utf8');
  if (!source.includes(old)) throw new Error(`${file} no longer has ${old}`);
  writeFileSync(file, source.replace(old, replacement));
}

t.test('a conversation in a browser', async (t) => {
  if (browserMissing !== undefined) throw new Error(browserMissing);
  const folder = temporaryFolder(t);
  await install(folder);

  // In the place of its pause, the model asks this server for each word.
  const words: string[] = [];
  let hold: { word: string; release?: () => void; isDropped?: boolean } | undefined;
  const gate = createServer(async (request, response) => {
    const word = await text(request);
    words.push(word.trim());
    const held = hold;
    if (held?.word !== word.trim() || held.release !== undefined) return void response.end(word);
    held.release = () => response.end(word);
    response.on('close', () => Object.assign(held, { isDropped: !response.writableEnded }));
  });
  const gatePort = await freePort();
  gate.listen(gatePort, '127.0.0.1');
  const asking = `(await fetch('http://127.0.0.1:${gatePort}', { method: 'POST', body: word, signal })).text()`;
  edit(join(folder, 'model.mjs'), 'setTimeout(200, word, { signal })', asking);

  const flags = ['--data', join(folder, 'data'), '--port', '0', '--admin-port', String(await freePort())];
  const { listen: servers, program: server } = await startTaskd(['standalone', ...flags]);
  const programs = [server];
  const start = (name: string): Program => {
    const program = new Program(name, join(folder, `${name}.mjs`), [], { TASKD_SERVER: servers, PORT: '0' });
    programs.push(program);
    return program;
  };
  const client = new TaskdClient({ servers });
  const browser = await startBrowser();
  t.teardown(async () => {
    await Promise.all([browser.close(), client.close()]);
    await Promise.all(programs.map((program) => program.stop('SIGKILL')));
    gate.close();
  });
  let worker = start('worker');
  const url = await start('web').waitFor('it listened', (line) => /the assistant is at (\S+)/.exec(line)?.[1]);
  const page = await browser.newPage();
  page.setDefaultTimeout(0);
  page.on('pageerror', ({ message }) => t.fail(`a script failed: ${message}`));
  await page.goto(`${url}/#ada`);

  const post = (body: object): Promise<Response> =>
    fetch(`${url}/chats/ada`, { method: 'POST', body: JSON.stringify(body) });
  const button = (name: string, hasText = '') =>
    page.locator('p, form').filter({ hasText }).getByRole('button', { name });
  const shown = (): Promise<string[]> => page.locator('main p:not(:empty)').allTextContents();
  /** The paragraphs of the turns that have ended. */
  const transcript: string[] = [];
  async function see(...turn: string[]): Promise<void> {
    const wanted = [...transcript, ...turn];
    await poll(async () => {
      if (!worker.isRunning) throw new Error(worker.lastLines.join('\n'));
      const paragraphs = await shown();
      return paragraphs.length >= wanted.length && paragraphs.at(-1) === wanted.at(-1);
    });
    t.same(await shown(), wanted, wanted.at(-1)!);
  }
  async function seeEnd(...turn: string[]): Promise<void> {
    await see(...turn);
    await poll(() => button('Stop').isDisabled());
    transcript.push(...turn);
  }
  /** Sends a message. The model then hangs once before the word `heldWord`. */
  async function say(message: string, heldWord?: string): Promise<void> {
    hold = heldWord === undefined ? undefined : { word: heldWord };
    await page.getByLabel('Message').fill(message);
    await button('Send').click();
    await poll(() => hold === undefined || hold.release !== undefined);
  }
  const approval = (question: string): string => `${question}ApproveDeny`;
  const payments = (): string[] =>
    programs.flatMap(({ lastLines }) => lastLines.flatMap((line) => /^paid (.*),/.exec(line)?.[1] ?? []));

  t.comment('it streams through a reload, and markup stays text');
  const markup = '<img src=x onerror=alert(1)>';
  await say(`${markup} one two`, 'two');
  await see(`${markup} one two`, `${markup} one`);
  await page.reload();
  await see(`${markup} one two`, `${markup} one`);
  hold!.release!();
  await seeEnd(`${markup} one two`, `${markup} one two`);
  t.equal(await page.locator('img').count(), 0);

  t.comment('a stop aborts the model, and a late one leaves the next turn alone');
  await say('red green blue black', 'blue');
  await see('red green blue black', 'red green');
  const [stop] = await Promise.all([page.waitForRequest(/chats/), button('Stop').click()]);
  await seeEnd('red green blue black', 'red green', 'Stopped.');
  await poll(() => hold!.isDropped === true);
  await say('north south', 'south');
  t.equal((await post(stop.postDataJSON())).status, 200);
  hold!.release!();
  await seeEnd('north south', 'north south');

  t.comment('the worker is killed in mid-answer');
  await say('do re mi fa', 'mi');
  await see('do re mi fa', 'do re');
  await worker.stop('SIGKILL');
  worker = start('worker');
  await seeEnd('do re mi fa', 'do re mi fa');

  t.comment("a sub-agent's tokens, through a kill and a reload");
  await say('research green tea', 'tea');
  await see('research green tea', 'One moment.', 'Notes on green');
  await worker.stop('SIGKILL');
  await page.reload();
  worker = start('worker');
  await seeEnd('research green tea', 'One moment.', 'Notes on green tea', 'Notes on green tea');

  t.comment('a stop reaches the sub-agent and an open approval');
  await say('pay Eve 5 and research old maps', 'maps');
  const asked = ['pay Eve 5 and research old maps', 'One moment.'];
  await see(...asked, approval('Pay 5 to Eve?'), 'Notes on old');
  await button('Stop').click();
  await seeEnd(...asked, 'Notes on old', 'Stopped.');
  await poll(() => hold!.isDropped === true);

  t.comment('two approvals at once, through a deploy');
  const both = ['pay Bob 99999 and pay Cy 10', 'One moment.'];
  await say(both[0]!);
  await see(...both, approval('Pay 99999 to Bob?'), approval('Pay 10 to Cy?'));
  const [approved] = await Promise.all([page.waitForRequest(/chats/), button('Approve', 'Cy').click()]);
  await poll(() => payments().length === 1);
  t.equal((await post(approved.postDataJSON())).status, 200, 'a second click approves nothing else');
  const audit = "await step('audit', () => emit({ type: 'token', id: turn, text: 'Audited.' }));";
  edit(join(folder, 'worker.mjs'), 'await stop.cancel();', `await stop.cancel(); ${audit}`);
  const old = worker;
  worker = start('worker');
  t.same(await old.stop('SIGTERM'), { code: 0, signal: null });
  await page.reload();
  await see(...both, approval('Pay 99999 to Bob?'));
  await button('Deny', 'Bob').click();
  await seeEnd(...both, 'Bob was not paid. Cy was paid.', 'Audited.');
  t.same(payments(), ['10 to Cy']);

  t.comment('bad input fails only its sender');
  const refused = await post({ name: 'approve', value: true });
  t.same(
    [refused.status, await refused.text()],
    [400, 'task "chat" has no signal "approve": did you mean "approval"?'],
  );
  await say('bye');
  await seeEnd('bye', 'bye', 'Audited.');

  await page.reload();
  await see();
  t.notOk(words.includes('black'), 'the stopped model sent no further word');
  t.equal(words.filter((word) => word === 'moment.').length, 3, 'no finished answer was asked for again');
  const { id } = (await client.runs.searchPage({ app: 'assistant', processor: 'chat' })).runs[0]!;
  await poll(async () => (await client.runs.get(id)).restarts === 8);
});
