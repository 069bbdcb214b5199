/**
 * The steps of https.long.test.ts: `node https-hosts.js direct|nginx PYTHON`. Runs in a network and mount namespace
 * of its own, as the user's laptop. The commands and the settings of nginx come from the manual.
 */
import assert from 'node:assert/strict';
import { execFile, execFileSync, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { actionsOn } from '../../scripts/bench/bench-clicks.js';
import { Hosts, launcherFor } from '../../scripts/e2e/hosts/hosts.js';
import { startBrowser } from '../../scripts/support/browser.js';
import { root } from '../../scripts/support/programs.js';
import { withSamples } from '../../scripts/support/sample-apps.js';
import { TaskdClient } from '../../src/client/client.js';
import { TestAuthority } from '../support/certificates.js';
import { guideExamples } from '../support/python.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-https-'));
const manual = ['operate/security.md', 'reference/procedures/proxies.md']
  .map((page) => readFileSync(join(root, 'docs', page), 'utf8'))
  .join('');
const blocks = [...manual.matchAll(/^```\w*\n(.*?)^```/gms)].map(([, code]) => code!.replace(/\\\n +/g, ''));
const block = (part: string): string => blocks.find((code) => code.includes(part))!;
const environment: NodeJS.ProcessEnv = { ...process.env };
const hosts = new Hosts();
const [server, second] = [hosts.add('server'), hosts.add('second')];
execFileSync('ip', ['link', 'set', 'lo', 'up']);
const children = new Set<ReturnType<typeof spawn>>();
process.once('SIGTERM', () => process.exit(1));
process.once('exit', () => {
  for (const child of children) child.kill('SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

function check(what: string, seen: string, expected: RegExp): void {
  assert.match(seen, expected, `${what}: ${seen}`);
  process.stdout.write(`right: ${what}\n`);
}

async function shell(script: string, more: NodeJS.ProcessEnv = {}): Promise<string> {
  const options = { cwd: folder, env: { ...environment, ...more }, timeout: 60_000 };
  return (await promisify(execFile)('sh', ['-ec', script], options)).stdout.trim();
}

/** Starts a program, and resolves once it has printed a line that matches `ready`. */
function start(argv: string[], ready: RegExp, more = {}): Promise<{ output: string; stop(): Promise<unknown> }> {
  const child = spawn(argv[0]!, argv.slice(1), { cwd: folder, env: { ...environment, ...more } });
  children.add(child);
  const ended = new Promise((resolve) => child.once('close', resolve));
  const stop = (): Promise<unknown> => {
    child.kill();
    return ended;
  };
  let output = '';
  return new Promise((resolve, reject) => {
    const fail = (): void => reject(new Error(`${argv.join(' ')} did not get ready:\n${output}`));
    setTimeout(fail, 60_000).unref();
    void ended.then(fail);
    for (const input of [child.stdout, child.stderr]) {
      createInterface({ input }).on('line', (line) => {
        output += `${line}\n`;
        if (ready.test(line)) resolve({ output, stop });
      });
    }
  });
}

const program = (host: string, name: string): string[] => [
  ...launcherFor(host),
  process.execPath,
  join(root, 'bin', `${name}.cjs`),
];
const taskctl = (command: string): Promise<string> =>
  shell(`'${program('server', 'taskctl').join("' '")}' ${command.replace(/^taskctl /, '')}`);
const tokenOf = (text: string): string => /\/\/([^@]+)@/.exec(text)![1]!;
const curl = (flags: string): Promise<string> => shell(`curl -sS -w ' %{http_code} %{redirect_url}' ${flags}`);

/** Starts the server with a command of the manual. Returns its output, and the connection string of its administrator. */
async function serve(command: string): Promise<{ output: string; servers: string; stop(): Promise<unknown> }> {
  const argv = command.trim().split(' ').slice(1);
  const { output, stop } = await start([...program('server', 'taskd'), ...argv, '--print-tokens=on'], /taskd is ready/);
  const admin = readFileSync(join(folder, 'taskd-data', 'security', 'admin'), 'utf8');
  return { output, servers: admin.trim().replace('127.0.0.1', server), stop };
}

async function checkStranger(url: string, flags = ''): Promise<void> {
  for (const path of ['', 'livez', 'readyz', 'healthz'])
    check(`/${path} is open`, await curl(`${flags} ${url}${path}`), / 200$/);
  for (const path of ['metrics', 'api/v1/apps', 'api/v1/events', 'api/v1/tokens', 'api/v1/openapi.json']) {
    check(`/${path} needs a token`, await curl(`${flags} -H 'X-Forwarded-For: 127.0.0.1' ${url}${path}`), / 401$/);
  }
}

async function checkWorker(client: TaskdClient, TASKD_HTTP: string): Promise<void> {
  const worker = await start([process.argv[3]!, '-c', guideExamples()[0]!], /waiting for runs/, { TASKD_HTTP });
  const { id } = await client.runs.submit('hello', { processor: 'greet', arguments: { name: 'you' } });
  check('an HTTP worker runs a run', JSON.stringify(await client.runs.result(id)), /hello you/);
  await worker.stop();
}

async function checkConsole(client: TaskdClient, servers: string, url: string): Promise<void> {
  const browser = await startBrowser();
  try {
    await withSamples({ client, servers }, 5, async () => {
      // curl and Python verify the certificates. Chromium would need them in its own database.
      const httpCredentials = { username: 'ann', password: 'secret' };
      const page = await browser.newPage({ locale: 'en-US', ignoreHTTPSErrors: true, httpCredentials });
      await page.goto(url);
      await page.locator('input[type=password]').fill(tokenOf(servers));
      await page.keyboard.press('Enter');
      await page.locator('.totals').waitFor();
      const home = page.url();
      for (const [name, steps] of Object.entries(actionsOn(page))) {
        await page.goto(home);
        await page.locator('.totals').waitFor();
        for (const step of steps) await (typeof step === 'function' ? step() : step.click());
        process.stdout.write(`right: in the console: ${name}\n`);
      }
    });
  } finally {
    await browser.close();
  }
}

/** Chromium follows each kind of stream, and tries to connect while the server is down. */
async function checkRestart(
  client: TaskdClient,
  token: string,
  url: string,
  stop: () => Promise<unknown>,
  startAgain: () => Promise<unknown>,
): Promise<void> {
  const { id } = await client.runs.submit('hello', { processor: 'absent' });
  const streams = [
    [`runs/${id}/watch`, 'state'],
    ['apps/hello/events', 'ready'],
    ['events?app=hello', 'app'],
    ['services/prices/events', 'service'],
  ];
  const browser = await startBrowser();
  try {
    const page = await browser.newPage({ ignoreHTTPSErrors: true, extraHTTPHeaders: { 'x-taskd-token': token } });
    await page.goto(`${url}livez`);
    await page.evaluate(`window.streams = ${JSON.stringify(streams)}.map(([path, name]) => {
      const stream = { source: new EventSource('api/v1/' + path), events: 0, errors: 0 };
      stream.source.addEventListener(name, () => { stream.events++; stream.errors = 0; });
      stream.source.addEventListener('error', () => { stream.events = 0; stream.errors++; });
      stream.source.addEventListener('failed', () => stream.source.close());
      return stream;
    })`);
    const untilEach = async (condition: string): Promise<void> => {
      const isClosed = 'streams.some(({ source }) => source.readyState === EventSource.CLOSED)';
      await page.waitForFunction(`${isClosed} || streams.every((stream) => ${condition})`);
      assert.equal(await page.evaluate(isClosed), false, `an EventSource has given up before ${condition}`);
    };
    await untilEach('stream.events > 0');
    await stop();
    await untilEach('stream.errors > 1');
    check('other clients get 502 while taskd is down', await curl(`${url}api/v1/apps`), / 502$/);
    await startAgain();
    await untilEach('stream.events > 0');
    process.stdout.write('right: each EventSource survives a restart\n');
  } finally {
    await browser.close();
  }
  await client.runs.cancel(id);
}

async function direct(): Promise<void> {
  const { output, servers } = await serve(block('--admin-listen'));
  const client = new TaskdClient({ servers });
  await checkWorker(client, /TASKD_HTTP='(.*)'/.exec(output)![1]!);
  const TASKD_HTTP = await taskctl(block('--http'));
  check("the manual's curl", await shell(block('--cacert'), { TASKD_HTTP }), /"hello"/);
  await checkStranger(`https://${server}:7401/`, '--cacert taskd-ca.pem');

  const [plain, bearer] = [`http://${server}:7401/`, `-H 'Authorization: Bearer ${tokenOf(servers)}'`];
  check('the API takes no token in the clear', await curl(`${bearer} ${plain}api/v1/apps`), /use https:.* 403$/s);
  const claim = `${bearer} -H 'X-Forwarded-Proto: https' ${plain}api/v1/apps`;
  check('nor from a proxy on another host', await curl(claim), /proxy connect to taskd with https:.* 403$/s);
  check('the metrics do', await curl(`${bearer} ${plain}metrics`), / 200$/);
  check('the probes need no TLS', await curl(`${plain}readyz`), / 200$/);
  await checkConsole(client, servers, plain);
  await client.close();

  const flags = ['--role=scheduler', '--node-id=second', '--listen', '0.0.0.0:7400', '--admin-listen', '0.0.0.0:7401'];
  await start([...program('second', 'taskd'), ...flags], /taskd is ready/, { TASKD_JOIN: servers });
  const other = `--cacert taskd-ca.pem ${bearer} https://${second}:7401/api/v1/tokens`;
  check('a server that has joined answers too', await curl(other), /"python".* 200$/s);
}

async function startNginx(host: string, location: string): Promise<{ stop(): Promise<unknown> }> {
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  writeFileSync(
    join(folder, `${host}.conf`),
    `daemon off; master_process off; user root root; pid ${host}.pid; error_log stderr notice; events {}
    http { access_log off; ${temporary.join(' ')}
      server { listen 443 ssl; ssl_certificate site.pem; ssl_certificate_key site.pem;
        ${location.replaceAll('/etc/nginx', folder)} } }`,
  );
  return start([...launcherFor(host), 'nginx', '-e', 'stderr', '-p', folder, '-c', `${host}.conf`], /getrlimit/);
}

async function throughNginx(): Promise<void> {
  const authority = await TestAuthority.create();
  const { chain, key } = await authority.issue({ hosts: ['ops.example.org'] });
  const files = { 'site.pem': chain + key, 'root.pem': authority.root, htpasswd: 'ann:{PLAIN}secret\n' };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  environment['SSL_CERT_FILE'] = environment['CURL_CA_BUNDLE'] = join(folder, 'root.pem');
  await shell(`echo '${server} ops.example.org' >hosts; mount --bind hosts /etc/hosts`);
  const url = 'https://ops.example.org/taskd/';
  // The open admin port is for the proxy on the second host.
  const command = `${block(`--public-url ${url}`).trim()} --admin-listen 0.0.0.0:7401`;
  const { output, servers, stop } = await serve(command);
  const client = new TaskdClient({ servers });
  const [location, TOKEN] = [block('location /taskd/'), tokenOf(servers)];
  const bearer = `-H 'Authorization: Bearer ${TOKEN}'`;

  const nginx = await startNginx('server', location);
  await checkStranger(url);
  await checkWorker(client, /TASKD_HTTP='(.*)'/.exec(output)![1]!);
  const events = await start(
    ['curl', '-sSN', '-H', `X-Taskd-Token: ${TOKEN}`, `${url}api/v1/events?app=hello`],
    /^data: /,
  );
  check('an event passes at once', events.output, /^event: /);
  await events.stop();
  const put = `${bearer} -X PUT -H 'Content-Type: application/json' -d '{"processor":"p"}'`;
  check('a name can have a slash', await curl(`${put} ${url}api/v1/apps/hello/jobs/night%2Fly`), / 20[01]$/);
  await checkRestart(client, TOKEN, url, stop, () => serve(command));
  await nginx.stop();

  await shell(`sed -n '/BEGIN CERT/,/END CERT/p' taskd-data/security/authority.pem >taskd-ca.pem`);
  await startNginx('second', location.replace(/proxy_pass .*/, block('proxy_ssl_verify').replace('10.9.0.1', server)));
  const distant = `${bearer} --resolve ops.example.org:443:${second} ${url}api/v1/apps`;
  check('a proxy on another host', await curl(distant), /"hello".* 200$/s);

  await startNginx('server', location.replace('{', `{ ${block('auth_basic_user_file')}`));
  check('curl with a password', await shell(block('X-Taskd-Token'), { PASSWORD: 'secret', TOKEN }), /"hello"/);
  check('the password is no token', await curl(`-u ann:secret ${url}api/v1/apps`), /X-Taskd-Token.* 401$/s);
  await checkConsole(client, servers, url.slice(0, -1));
  await client.close();
}

await (process.argv[2] === 'direct' ? direct() : throughNginx());
process.stdout.write('done\n');
process.exit(0);
