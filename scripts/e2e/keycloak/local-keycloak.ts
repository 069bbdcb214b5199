/** Runs a real Keycloak on loopback. Needs a JDK 25 and Maven, which downloads it once (160 MB). */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../support/programs.js';

const version = '26.4.7';

export interface Keycloak {
  readonly url: string;
  stop(): Promise<unknown>;
}

/** Unpacks Keycloak into `folder`, and starts it with this realm. */
export async function startKeycloak(folder: string, realm: { readonly realm: string }): Promise<Keycloak> {
  const inFolder = { cwd: folder, stdio: 'inherit' } as const;
  const artifact = `-Dartifact=org.keycloak:keycloak-quarkus-dist:${version}:tar.gz`;
  execFileSync('mvn', ['-q', '-B', 'dependency:copy', artifact, `-DoutputDirectory=${folder}`], inFolder);
  execFileSync('tar', ['xzf', `keycloak-quarkus-dist-${version}.tar.gz`, '--strip-components=1'], inFolder);
  const imports = join(folder, 'data', 'import');
  mkdirSync(imports, { recursive: true });
  writeFileSync(join(imports, `${realm.realm}-realm.json`), JSON.stringify(realm));

  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const listen = ['--http-enabled=true', '--http-host=127.0.0.1', `--http-port=${port}`, `--hostname=${url}`];
  const child = spawn(join(folder, 'bin', 'kc.sh'), ['start', '--import-realm', '--cache=local', ...listen], {
    env: { ...process.env, JAVA_OPTS: '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xms512m -Xmx1g' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  let output = '';
  await new Promise<void>((resolve, reject) => {
    child.stdout.on('data', (part: Buffer) => {
      output += part;
      if (output.includes('Listening on')) resolve();
    });
    exited.then(() => reject(new Error(`Keycloak ended before it was ready:\n${output}`)), reject);
  });
  const stop = (): Promise<unknown> => {
    child.kill('SIGKILL');
    return exited;
  };
  return { url, stop };
}

/** Fills in the form at `url` as a browser does. Resolves with the query with which Keycloak sends the browser back. */
export async function visit(url: string, username: string, password: string): Promise<string> {
  let answer = await fetch(url, { redirect: 'manual' });
  if (answer.ok) {
    const action = /action="([^"]+)"/.exec(await answer.text())![1]!.replaceAll('&amp;', '&');
    const body = new URLSearchParams({ username, password });
    answer = await fetch(action, { method: 'POST', redirect: 'manual', headers: { cookie: cookiesOf(answer) }, body });
  }
  const location = answer.headers.get('location');
  if (location === null) throw new Error(`Keycloak answered ${answer.status}: ${await answer.text()}`);
  return new URL(location).search;
}

export function cookiesOf({ headers }: Response): string {
  return headers
    .getSetCookie()
    .map((cookie) => cookie.split(';')[0])
    .join('; ');
}
