import { once } from 'node:events';
import { Argument, type Command } from 'commander';
import type { Artifact, RemovedArtifacts } from '../../../client/artifacts/artifacts.js';
import { keepMsMax } from '../../../model/artifact-limits.js';
import type { Environment } from '../../../runtime/process.js';
import type { Column, Output } from '../../../text/output.js';
import { parsePath } from '../../../text/paths.js';
import { byteSize, counted, parseCount, parseDigestText, parseDurationTo } from '../../../text/quantities.js';
import { distance, isoInstant, pastDistance } from '../../../text/shown-instants.js';
import { ExitCode } from '../../exit-codes.js';
import type { WithSession } from './session.js';

const digestArgument = (name = '<digest>'): Argument =>
  new Argument(name, '"sha256:" and 64 hex digits; the prefix is optional').argParser(parseDigestText);

const parseKeep = (text: string): number => (/^forever$/i.test(text) ? keepMsMax : parseDurationTo(keepMsMax)(text));

/** Adds the commands for artifacts. */
export function addArtifacts(program: Command, withSession: WithSession, environment: Environment): void {
  const home =
    environment['XDG_CACHE_HOME'] ||
    (environment['HOME'] && `${environment['HOME']}/.cache`) ||
    environment['LOCALAPPDATA'];
  const cache = home ? { digestCache: `${home}/taskd/digests` } : {};
  const artifacts = program
    .command('artifacts')
    .description('store files and folders, identified by their SHA-256 digest');
  artifacts
    .command('put')
    .argument('<app>', 'the app that the artifact belongs to')
    .argument('<path>', 'a file or a folder', parsePath)
    .description('upload a file or folder and print its digest; skips content that the app already has')
    .option('--keep <duration>', 'keep it at least this long even if unused, such as 90d, or "forever"', parseKeep)
    .addHelpText('after', '\nExample:\n  digest=$(taskctl artifacts put reports ./templates --keep 90d)')
    .action((app: string, path: string, { keep = 0 }: { keep?: number }) =>
      withSession(async ({ client, output }) => {
        const stored = await client.artifacts.put(app, path, { keepMs: keep, ...cache });
        const files = stored.kind === 'folder' ? `${counted(stored.files, 'file')}, ` : '';
        const sent = stored.sentBytes === 0 ? 'the server had it already' : `${byteSize(stored.sentBytes)} sent`;
        output.understood(`${files}${byteSize(stored.size)}; ${sent}`);
        output.done(stored.digest, { ...stored });
        return undefined;
      }),
    );
  artifacts
    .command('get')
    .argument('<app>', 'the app that the artifact belongs to')
    .addArgument(digestArgument())
    .argument('<path>', 'where to write the file or folder; - writes a file to standard output', parsePath)
    .description('download an artifact, and check its digest')
    .addHelpText('after', '\nExample:\n  taskctl artifacts get reports "$digest" ./templates')
    .action((app: string, digest: string, path: string, _flags: unknown, command: Command) =>
      withSession(async ({ client, output }) => {
        if (path !== '-') {
          const artifact = await client.artifacts.get(app, digest, path, cache);
          output.done(`the ${artifact.kind} is in ${path}`, { ...artifactJson(artifact), path });
          return undefined;
        }
        if (process.stdout.isTTY) command.error('error: the output is a terminal: give a path, or use a pipe');
        if ((await client.artifacts.stat(app, digest)).kind === 'folder') {
          command.error('error: the artifact is a folder: give a path instead of -');
        }
        for await (const chunk of client.artifacts.stream(app, digest)) {
          if (!process.stdout.write(chunk)) await once(process.stdout, 'drain');
        }
        return undefined;
      }),
    );
  artifacts
    .command('ls <app>')
    .description('list the artifacts of an app, newest first; files inside folders are listed too')
    .option('--limit <n>', 'maximum number to list', parseCount(1, 100_000), 50)
    .addHelpText('after', '\nExample:\n  taskctl artifacts ls reports')
    .action((app: string, { limit }: { limit: number }) =>
      withSession(async ({ client, output, nowMs }) => {
        const { artifacts: list, count, usedBytes, quotaBytes } = await client.artifacts.list(app, { limit });
        output.list(list, columns(nowMs), artifactJson, `no artifacts in ${app}`);
        const quota = quotaBytes === undefined ? '' : ` of ${byteSize(quotaBytes)}`;
        if (usedBytes > 0)
          output.understood(
            `${counted(count, 'artifact')} in total; including unfinished uploads, the app uses ${byteSize(usedBytes)}${quota}`,
          );
        return undefined;
      }),
    );
  artifacts
    .command('stat')
    .argument('<app>', 'the app that the artifact belongs to')
    .addArgument(digestArgument())
    .description('show an artifact; exit code 3 if the app does not have it')
    .addHelpText('after', '\nExample:\n  taskctl artifacts stat reports "$(sha256sum < data.csv | cut -c1-64)"')
    .action((app: string, digest: string) =>
      withSession(async ({ client, output }) => {
        output.one(artifactJson(await client.artifacts.stat(app, digest)));
        return undefined;
      }),
    );
  artifacts
    .command('rm')
    .argument('<app>', 'the app that the artifact belongs to')
    .addArgument(digestArgument())
    .description('delete an artifact now, unless a job, a run, the history or a folder refers to it')
    .addHelpText('after', '\nExample:\n  taskctl artifacts rm reports "$digest"')
    .action((app: string, digest: string) =>
      withSession(async ({ client, output }) => showRemoved(output, await client.artifacts.remove(app, digest))),
    );
  artifacts
    .command('gc <app>')
    .description('delete expired artifacts that nothing refers to; the broker also does this automatically')
    .addHelpText('after', '\nExample:\n  taskctl artifacts gc reports')
    .action((app: string) =>
      withSession(async ({ client, output }) => showRemoved(output, await client.artifacts.collect(app))),
    );
  artifacts
    .command('verify')
    .argument('<app>', 'the app that the artifact belongs to')
    .addArgument(digestArgument('[digest]'))
    .description("check artifacts on the broker's disk and delete damaged ones; exit code 1 if any were damaged")
    .addHelpText('after', '\nExample:\n  taskctl artifacts verify reports')
    .action((app: string, digest: string | undefined) =>
      withSession(async ({ client, output }) => {
        const verified = await client.artifacts.verify(app, digest);
        const { checked, checkedBytes, damaged } = verified;
        output.done(`checked ${counted(checked, 'artifact')} (${byteSize(checkedBytes)}): ${damaged.length} damaged`, {
          ...verified,
        });
        for (const each of damaged) output.understood(`${each} was damaged: upload it again`);
        return damaged.length === 0 ? undefined : ExitCode.FAILED;
      }),
    );
}

function columns(nowMs: number): Column<Artifact>[] {
  return [
    ['DIGEST', ({ digest }) => digest],
    ['KIND', ({ kind }) => kind],
    ['SIZE', ({ kind, size }) => (kind === 'folder' ? '-' : byteSize(size))],
    ['STORED', ({ createdMs }) => pastDistance(createdMs, nowMs)],
    ['LEASE ENDS', ({ keepUntilMs }) => distance(keepUntilMs, nowMs)],
  ];
}

function artifactJson({ digest, kind, size, createdMs, keepUntilMs }: Artifact): Record<string, unknown> {
  return { digest, kind, size, created: isoInstant(createdMs), keepUntil: isoInstant(keepUntilMs) };
}

function showRemoved(output: Output, result: RemovedArtifacts): undefined {
  const { removed, removedBytes, inUse, unfinishedBytes } = result;
  const uploads = unfinishedBytes === 0 ? '' : ` and ${byteSize(unfinishedBytes)} of unfinished uploads`;
  const kept = inUse === 0 ? '' : `; kept ${inUse} in use`;
  output.done(`deleted ${counted(removed, 'artifact')} (${byteSize(removedBytes)})${uploads}${kept}`, { ...result });
}
