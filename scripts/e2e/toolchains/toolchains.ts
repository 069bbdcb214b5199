/** Runs program.mjs with each runtime, bundler and test runner, in a project that has installed the packed file. */
import { execFile } from 'node:child_process';
import {
  copyFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { build, type Format } from 'esbuild';
import { cached } from '../../cache/cached.js';
import { installOptions, run } from '../../package/tools.js';
import { freePort, Program, root, whenReady } from '../../support/programs.js';

/** The table in docs/guide/runtimes.md names these versions. */
const packages = {
  bun: ['bun@1.5.0'],
  deno: ['deno@2.9.6'],
  next: ['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'],
  jest: ['jest@30.5.2'],
  vitest: ['vitest@4.1.12'],
};

const noTelemetry = { DO_NOT_TRACK: '1', NEXT_TELEMETRY_DISABLED: '1', DENO_NO_UPDATE_CHECK: '1', NO_COLOR: '1' };

/** Returns the node_modules that has the tool. */
async function installed(tool: keyof typeof packages): Promise<string> {
  const install = (cwd: string) => run(cwd, 'npm', 'install', '--prefix', cwd, ...installOptions, ...packages[tool]);
  return join(await cached(tool, packages[tool], install), 'node_modules');
}

/** Install scripts don't run, so the program is still in the package for this platform. */
export async function nativeProgram(tool: 'bun' | 'deno'): Promise<string> {
  const scope = join(await installed(tool), tool === 'bun' ? '@oven' : '@deno');
  return join(scope, readdirSync(scope).sort()[0]!, tool === 'bun' ? 'bin/bun' : 'deno');
}

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

interface Trial {
  /** Has program.mjs, main.mjs and node_modules. */
  readonly project: string;
  /** An empty folder outside the project, so nothing in it finds the project's node_modules. */
  readonly out: string;
  readonly environment: Record<string, string>;
  /** Resolves with all output, once the program has ended by itself. */
  execute(cwd: string, program: string, ...argv: string[]): Promise<string>;
}

interface Toolchain {
  readonly isBundled: boolean;
  /** Resolves with output that has the result of `main` as a line of JSON. */
  run(trial: Trial): Promise<string>;
}

function esbuild(format: Format): Toolchain {
  return {
    isBundled: true,
    async run({ project, out, execute }) {
      const outfile = join(out, format === 'esm' ? 'main.mjs' : 'main.cjs');
      const options = { bundle: true, minify: true, platform: 'node', logLevel: 'error' } as const;
      await build({ entryPoints: [join(project, 'main.mjs')], outfile, format, ...options });
      return execute(out, process.execPath, outfile);
    },
  };
}

function next(bundler: 'turbopack' | 'webpack', isBundled: boolean): Toolchain {
  return {
    isBundled,
    async run({ project, out, environment, execute }) {
      // Next.js traces no files outside the project, so links to the packages won't do.
      const site = join(out, 'site');
      for (const from of [await installed('next'), join(project, 'node_modules')]) {
        cpSync(from, join(site, 'node_modules'), { recursive: true, verbatimSymlinks: true });
      }
      // These bundlers would follow the import into the whole server, which the manual says to mark as external.
      const program = readFileSync(join(project, 'program.mjs'), 'utf8');
      const withoutServer = program.replace(/^import .*'taskd\/server';$/m, 'const startServer = undefined;');
      write(join(site, 'program.mjs'), isBundled ? withoutServer : program);
      const config = { output: 'standalone', serverExternalPackages: isBundled ? [] : ['taskd'] };
      write(join(site, 'package.json'), '{ "private": true }');
      write(join(site, 'next.config.mjs'), `export default ${JSON.stringify(config)};`);
      const route =
        "import { main } from '../program.mjs';\nexport const POST = async () => Response.json(await main());";
      write(join(site, 'app/route.js'), route);
      await execute(site, process.execPath, 'node_modules/next/dist/bin/next', 'build', `--${bundler}`);
      cpSync(join(site, '.next/standalone'), join(out, 'deployed'), { recursive: true, verbatimSymlinks: true });
      rmSync(site, { recursive: true });

      const address = { HOSTNAME: '127.0.0.1', PORT: String(await freePort()) };
      const server = new Program('Next.js', join(out, 'deployed/server.js'), [], { ...environment, ...address });
      try {
        await server.waitFor('it was ready', (line) => line.includes('Ready') || undefined);
        const request = { method: 'POST', signal: AbortSignal.timeout(120_000) };
        const answer = await fetch(`http://${address.HOSTNAME}:${address.PORT}/`, request);
        return [await answer.text(), ...server.lastLines].join('\n');
      } finally {
        await server.stop('SIGKILL');
      }
    },
  };
}

/** Both runners exit with 0 after they have reported a leak. The promises of a suspended flow never settle. */
function withoutLeaks(output: string): string {
  if (/^Jest has detected|did not exit|^(?!PROMISE)\w+ leaking/m.test(output)) throw new Error(output);
  return output;
}

const testBody = "test('main', async () => void process.stdout.write(JSON.stringify(await main()) + '\\n'), 120_000);";

export const toolchains: Readonly<Record<string, Toolchain>> = {
  bun: {
    isBundled: false,
    run: async ({ project, execute }) => execute(project, await nativeProgram('bun'), '--no-install', 'main.mjs'),
  },
  'bun-compiled': {
    isBundled: true,
    async run({ project, out, execute }) {
      const argv = ['build', '--compile', '--minify', 'main.mjs', '--outfile', join(out, 'main')];
      await execute(project, await nativeProgram('bun'), ...argv);
      return execute(out, join(out, 'main'));
    },
  },
  deno: {
    isBundled: false,
    run: async ({ project, execute }) => execute(project, await nativeProgram('deno'), 'run', '-A', 'main.mjs'),
  },
  'esbuild-esm': esbuild('esm'),
  'esbuild-cjs': esbuild('cjs'),
  'next-external': next('turbopack', false),
  'next-turbopack': next('turbopack', true),
  'next-webpack': next('webpack', true),
  jest: {
    isBundled: false,
    async run({ project, execute }) {
      const outfile = join(project, 'program.cjs');
      await build({ entryPoints: [join(project, 'program.mjs')], outfile, format: 'cjs' });
      write(join(project, 'jest.test.js'), `const { main } = require('./program.cjs');\n${testBody}`);
      const jest = join(await installed('jest'), 'jest/bin/jest.js');
      return withoutLeaks(await execute(project, process.execPath, jest, '--detectOpenHandles', 'jest.test.js'));
    },
  },
  vitest: {
    isBundled: false,
    async run({ project, execute }) {
      write(join(project, 'vitest.test.mjs'), `import { main } from './program.mjs';\n${testBody}`);
      const argv = [join(await installed('vitest'), 'vitest/vitest.mjs'), 'run', '--globals', '--detectAsyncLeaks'];
      return withoutLeaks(await execute(project, process.execPath, ...argv, 'vitest.test.mjs'));
    },
  },
};

/** Creates `folder`/project. Without `packedFile`, its taskd is a link to this clone. */
export async function createProject(folder: string, packedFile?: string): Promise<void> {
  const project = join(folder, 'project');
  write(join(project, 'package.json'), '{ "private": true }');
  if (packedFile === undefined) {
    mkdirSync(join(project, 'node_modules'));
    symlinkSync(root, join(project, 'node_modules/taskd'));
  } else await run(project, 'npm', 'install', ...installOptions, packedFile);
  copyFileSync(join(root, 'scripts/e2e/toolchains/program.mjs'), join(project, 'program.mjs'));
  const main = "import { main } from './program.mjs';\nmain().then((seen) => console.log(JSON.stringify(seen)));";
  write(join(project, 'main.mjs'), main);
  write(join(folder, 'processor.mjs'), "export default (n) => (console.log('doubling'), 2 * n);");
}

/** Runs the program in the project of `folder`, with a server of its own. Returns what it saw, and what it should see. */
export async function tryToolchain(name: string, folder: string): Promise<{ seen: unknown; expected: object }> {
  const toolchain = toolchains[name]!;
  const flags = ['--data', join(folder, `${name}.server`), '--port', '0', '--admin-port', '0', '--security', 'on'];
  const server = new Program('taskd', join(root, 'bin/taskd.cjs'), ['standalone', ...flags, '--print-tokens=on']);
  const out = join(folder, name);
  try {
    const [servers] = await Promise.all([
      server.waitFor('it printed its address', (line) => /TASKD_SERVER='(.*)'/.exec(line)?.[1]),
      whenReady(server),
    ]);
    server
      .waitFor('a worker was blocked', (line) => line.includes('blocks the event loop') || undefined)
      .then(
        () => write(join(folder, `${name}.seen`), ''),
        () => {},
      );
    const environment = { ...noTelemetry, TASKD_SERVER: servers, APP: name, FOLDER: folder };
    const execute: Trial['execute'] = async (cwd, program, ...argv) => {
      const options = {
        cwd,
        env: { ...process.env, ...environment },
        timeout: 600_000,
        killSignal: 'SIGKILL',
      } as const;
      const { stdout, stderr } = await promisify(execFile)(program, argv, options).catch((error) => {
        throw new Error(`${error.message}\n${error.stdout}`);
      });
      return `${stdout}\n${stderr}`;
    };
    mkdirSync(out);
    const output = await toolchain.run({ project: join(folder, 'project'), out, environment, execute });
    const line = /^\{".*/m.exec(output)?.[0];
    if (line === undefined) throw new Error(`the program printed no result:\n${output}`);
    const unlessBundled = (value: unknown): unknown => (toolchain.isBundled ? 'refused' : value);
    const expected = {
      large: true,
      flow: 'charged 1',
      inline: 42,
      thread: unlessBundled([42, 'doubling']),
      process: unlessBundled([42, 'doubling']),
      cancel: 'CANCELLED',
      block: 'reported',
      drain: 'finished',
      server:
        name === 'bun' ? 'refused' : toolchain.isBundled && name.startsWith('next') ? 'none' : unlessBundled('READY'),
    };
    return { seen: JSON.parse(line), expected };
  } finally {
    await server.stop('SIGKILL');
    rmSync(out, { recursive: true, force: true });
  }
}
