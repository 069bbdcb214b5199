import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { python } from '../../scripts/cache/python.js';
import { Program, root, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import { pythonFolder as folder, needsPython, type Ran, runPython } from '../support/python.js';
import t, { type Test } from '../support/tap.js';

/** Tests the service of examples/prices in JavaScript and in Python. */
needsPython();
const data = mkdtempSync(join(tmpdir(), 'taskd-examples-'));
let server: Taskd | undefined;
t.teardown(async () => {
  await server?.program.stop('SIGKILL');
  rmSync(data, { recursive: true, force: true });
});
server = await startTaskd(['standalone', '--data', join(data, 'data'), '--port', '0', '--admin-port', '0']);
const environment = { TASKD_SERVER: server.listen, PYTHONDONTWRITEBYTECODE: '1' };

const runScript = (argv: readonly string[]): Promise<Ran> => runPython(argv, environment);
const node = (script: string, ...argv: string[]) => new Program(script, join(folder, script), argv, environment);

/** Starts a server of the example and waits until it is registered. */
async function serving(program: Program): Promise<Program> {
  await program.waitFor('it was registered', (line) => (line.startsWith('serving ') ? line : undefined));
  return program;
}

/** A Python server, started by a few lines of JavaScript, because `Program` runs only Node.js programs. */
function pythonServer(id: string): Program {
  const start =
    `const child = require('node:child_process').spawn(process.argv[1], ['server.py', process.argv[2]], ` +
    `{ cwd: process.argv[3], stdio: 'inherit' });` +
    `process.on('SIGTERM', () => child.kill('SIGTERM'));` +
    `child.on('exit', (code) => process.exit(code ?? 1));`;
  return new Program('server.py', '-e', [start, '--', python, id, folder], environment);
}

/** The output of a caller, which must succeed. */
async function told(t: Test, caller: Program): Promise<string[]> {
  t.match(await caller.exited, { code: 0 }, caller.lastLines.join('\n'));
  return caller.lastLines;
}

t.test('calls are shared by two instances, and avoid one that left or crashed', async (t) => {
  const [one, two] = await Promise.all([serving(node('server.mjs', 'js-1')), serving(node('server.mjs', 'js-2'))]);
  t.teardown(() => Promise.all([one.stop('SIGKILL'), two.stop('SIGKILL')]));
  t.strictSame(await told(t, node('caller.mjs', '10')), ['js-1 answered 5', 'js-2 answered 5']);

  const three = await serving(node('server.mjs', 'js-3'));
  await two.stop('SIGKILL');
  const answers = await told(t, node('caller.mjs', '10'));
  t.notOk(answers.includes('js-2 answered 1'));
  t.ok(answers.some((line) => line.startsWith('js-1 answered')) && answers.some((line) => line.startsWith('js-3')));
  t.equal((await three.stop('SIGTERM')).code, 0);
  t.strictSame(await told(t, node('caller.mjs', '4', '!gpu,language=js')), ['js-1 answered 4']);
});

t.test('the JavaScript and Python examples find and call each other', async (t) => {
  const [js, py] = await Promise.all([serving(node('server.mjs', 'js-4')), serving(pythonServer('py-4'))]);
  t.teardown(() => Promise.all([js.stop('SIGKILL'), py.stop('SIGTERM')]));
  t.strictSame(await told(t, node('caller.mjs', '4', 'language=python')), ['py-4 answered 4']);
  t.match(await runScript(['caller.py', '4', 'language=js']), { code: 0, out: 'js-4 answered 4\n' });
  t.match(await runScript(['caller.py', '4', '=']), { code: 1, err: /is not a selector term/ });
  const both = await runScript(['caller.py', '40']);
  t.match(both, { code: 0, out: /^js-4 answered \d+\npy-4 answered \d+\n$/ });
  t.equal((await py.stop('SIGTERM')).code, 0);
  t.match(
    await runScript(['caller.py', '4']),
    { code: 0, out: 'js-4 answered 4\n' },
    'the stopped instance was removed',
  );
  t.match(await runScript(['caller.py', '4', 'language=python']), { code: 1, err: /no instance of the service/ });
});

t.test('every .proto file of messages can be loaded without a compiler', async (t) => {
  const script =
    'import os, proto_files\n' +
    'names = sorted(set(os.listdir("../../proto")) - {"methods.proto"})\n' +
    'files = proto_files.ProtoFiles("../../proto", *names)\n' +
    'override = files.SetOverrideRequest(weight=0)\n' +
    'assert override.HasField("weight") and not files.SetOverrideRequest().HasField("weight")\n' +
    'instance = files.Instance(metadata={"a": "b"}, addresses=[files.Endpoint(host="h", port=1)])\n' +
    'assert files.Instance.FromString(instance.SerializeToString()) == instance\n' +
    'print(files.Hello(client_id="c1", kind="client", software="x/1", deadline_ms=5000).SerializeToString().hex())\n';
  const ran = await runScript(['-c', script]);
  t.equal(ran.code, 0, ran.err);
  const golden = readFileSync(join(root, 'test', 'golden', 'frames.txt'), 'utf8');
  t.ok(golden.includes(ran.out.trim()), `the hello of the golden frames: ${ran.out}`);
});
