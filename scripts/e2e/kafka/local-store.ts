/** Runs SeaweedFS on loopback, as an S3-compatible store. If `weed` is not on the PATH, installs it with micromamba. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CreateBucketCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { condaProgram } from '../../cache/conda.js';
import { freePort } from '../../support/programs.js';

const startMs = 120_000;
const bucket = 'shop';
const identities = { writer: ['Admin', 'Read', 'Write', 'List'], reader: ['Read', 'List'] };
const ports = ['master', 'volume', 'filer', 's3'].flatMap((part) => [`${part}.port`, `${part}.port.grpc`]);

/** Returns the command `weed`. */
export async function findWeed(): Promise<string> {
  return spawnSync('weed', ['version']).status === 0 ? 'weed' : condaProgram('weed', 'seaweedfs');
}

export class LocalStore {
  endpoint = '';
  readonly #folder = mkdtempSync(join(tmpdir(), 'taskd-store-'));
  #process: ChildProcess | undefined;

  /** The store has the bucket "shop". It is killed when this process exits. */
  static async start(): Promise<LocalStore> {
    const store = new LocalStore();
    process.once('exit', () => store.#remove());
    await store.#start(await findWeed());
    return store;
  }

  /** The value for `--artifact-bucket`. */
  url(prefix: string): string {
    return `s3://${bucket}/${prefix}?endpoint=${this.endpoint}`;
  }

  /** The variables with a user's credentials. They keep the library from searching anywhere else. */
  environment(user: 'writer' | 'reader' = 'writer'): Record<string, string> {
    return {
      AWS_ACCESS_KEY_ID: `${user}-key`,
      AWS_SECRET_ACCESS_KEY: `${user}-secret`,
      AWS_EC2_METADATA_DISABLED: 'true',
    };
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.kill(signal);
  }

  async stop(): Promise<void> {
    const child = this.#process;
    if (child?.exitCode === null && child.signalCode === null && child.kill('SIGKILL')) await once(child, 'exit');
    this.#remove();
  }

  async #start(weed: string): Promise<void> {
    const [config, output] = [join(this.#folder, 's3.json'), join(this.#folder, 'output.txt')];
    const users = Object.entries(identities).map(([name, actions]) => ({
      ...{ name, actions, credentials: [{ accessKey: `${name}-key`, secretKey: `${name}-secret` }] },
    }));
    writeFileSync(config, JSON.stringify({ identities: users }));
    const flags: Record<string, string | number> = {
      ...{ ip: '127.0.0.1', 'ip.bind': '127.0.0.1', dir: this.#folder, s3: 'true', 's3.config': config },
      ...{ 'master.telemetry': 'false', 'master.peers': 'none', 'master.volumeSizeLimitMB': 256, 'volume.max': 64 },
      ...{ 's3.port.iceberg': 0, 'volume.minFreeSpace': '10MiB' },
      ...{ 's3.localSocket': join(this.#folder, 's3.sock'), 'filer.localSocket': join(this.#folder, 'filer.sock') },
    };
    for (const name of ports) flags[name] = await freePort();
    this.endpoint = `http://127.0.0.1:${flags['s3.port']}`;
    const file = openSync(output, 'a');
    const argv = ['server', ...Object.entries(flags).map(([name, value]) => `-${name}=${value}`)];
    const child = spawn(weed, argv, { cwd: this.#folder, stdio: ['ignore', file, file] });
    this.#process = child;
    process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true';
    process.env['AWS_EC2_METADATA_DISABLED'] = 'true';
    const credentials = { accessKeyId: 'writer-key', secretAccessKey: 'writer-secret' };
    const client = new S3Client({ endpoint: this.endpoint, region: 'us-east-1', forcePathStyle: true, credentials });
    const prepare = async (): Promise<boolean> => {
      await client.send(new CreateBucketCommand({ Bucket: bucket })).catch(() => {});
      await client.send(new PutObjectCommand({ Bucket: bucket, Key: 'ready', Body: Buffer.alloc(10_000) }));
      return true;
    };
    for (const endMs = performance.now() + startMs; !(await prepare().catch(() => false)); await sleep(200)) {
      if (child.exitCode === null && performance.now() < endMs) continue;
      throw new Error(`SeaweedFS did not start:\n${readFileSync(output, 'utf8').slice(-2_000)}`);
    }
    client.destroy();
  }

  #remove(): void {
    this.signal('SIGKILL');
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
