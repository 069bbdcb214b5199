/** The plain manifests are the chart's output. `node build/scripts/e2e/deploy/manifests.js` renews them, and needs Helm. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { root } from '../../support/programs.js';

const folder = join(root, 'examples', 'deploy');
const chart = join(folder, 'chart');

/** The flags of `helm template` for each file in examples/deploy/kubernetes. */
export const manifests: Readonly<Record<string, string>> = {
  'server.yaml': '--set replicas=1',
  'replicas.yaml': '--set replicas=3',
  'workers.yaml': '--set workers.replicas=2 --show-only templates/workers.yaml',
};

const argumentsFor = (name: string): string => `template taskd chart --namespace default ${manifests[name]}`;

/** Adds two lines to Helm's output. With their checksum, a test without Helm notices a change of chart or manifest. */
export function withHeader(name: string, output: string): string {
  const hash = createHash('sha256').update(output);
  for (const path of readdirSync(chart, { recursive: true, encoding: 'utf8' }).sort()) {
    if (statSync(join(chart, path)).isFile()) hash.update(readFileSync(join(chart, path)));
  }
  return `# Made by: helm ${argumentsFor(name)}\n# Checksum: ${hash.digest('hex').slice(0, 16)}\n${output}`;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  for (const name of Object.keys(manifests)) {
    const output = execFileSync('helm', argumentsFor(name).split(' '), { cwd: folder, encoding: 'utf8' });
    writeFileSync(join(folder, 'kubernetes', name), withHeader(name, output));
  }
}
