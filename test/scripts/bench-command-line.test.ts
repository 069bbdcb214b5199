import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { sections } from '../../scripts/bench/benchmarks-sections.js';
import { benchmarks, contributorBenchmarks, flagsOf } from '../../scripts/bench/command/catalogue.js';
import { type Command, readCommandLine } from '../../scripts/bench/command/command-line.js';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const read = (line: string, platform: NodeJS.Platform = 'linux', env = {}) =>
  readCommandLine(line.split(' ').filter(Boolean), { platform, env }) as Command & { help: string };

t.test('the list has each benchmark, and the loads for users first', async (t) => {
  const listed = read('').help.match(/(?<=^ {2})\S+/gm)!;
  t.same(listed.slice(0, 5), ['jobs', 'steps', 'produce', 'fetch', 'registry']);
  const files = readdirSync(join(root, 'scripts', 'bench')).flatMap((file) => /^bench-(.*)\.ts$/.exec(file)?.[1] ?? []);
  t.same(listed.toSorted(), files.toSorted());
});

t.test('--help at any place gives the help', async (t) => {
  for (const line of ['jobs --help', '--help jobs', 'jobs --seconds -h', 'jobs --what --help 3', 'help jobs']) {
    t.match(read(line).help, /--concurrency N .*default: 512/, line);
  }
  t.match(read('flows --help', 'win32').help, /needs Linux/);
});

t.test('a flag depends only on earlier ones, and accepts its default', async (t) => {
  for (const [name, benchmark] of benchmarks) {
    const earlier = new Set<string>();
    for (const [flag, { notWith = [], onlyWith, value, default: initial }] of flagsOf(benchmark)) {
      for (const other of [...notWith, ...(onlyWith?.split(' ', 1) ?? [])]) t.ok(earlier.has(other), `${name} ${flag}`);
      if (initial !== undefined) t.ok(value!.accepts(String(initial)), `${name} ${flag}`);
      earlier.add(flag);
    }
  }
});

t.test('a flag without an effect gets a warning, and does not reach the benchmark', async (t) => {
  for (const [line, flag, why] of [
    ['jobs --batch 3', 'batch', /read by produce, delay, but not by jobs/],
    ['jobs --tls --server a:1', 'tls', /with --server it starts none/],
    ['jobs --warm-up 3 --kafka --server a:1', 'warm-up', /only with --kafka/],
    ['registry --server a:1 --cuts 3', 'cuts', /with --server/],
    ['steps --scale --seconds 1', 'seconds', /with --scale/],
    ['failover --role nameserver --pause 3', 'pause', /only with --role scheduler/],
    ['console --jobs 10 --rounds 3', 'rounds', /with --jobs/],
  ] as const) {
    const { given, warnings } = read(line);
    t.match(
      warnings.find((warning) => warning.startsWith(`--${flag} `)),
      why,
      line,
    );
    t.notOk(flag in given, line);
  }
  t.match(read('jobs --seconds 1 --seconds 2'), { given: { seconds: '2' }, warnings: [/more than once/] });
});

t.test('--server is refused wherever it would not be used', async (t) => {
  for (const line of [...Object.keys(contributorBenchmarks), 'jobs --steady 1', 'steps --scale', 'fetch --cold']) {
    t.throws(() => read(`${line} --server a:1`), /can't use --server/, line);
  }
  t.throws(() => read('jobs', 'linux', { npm_config_server: 'a:1' }), /npm has taken the flag/);
});

t.test('mistakes are refused', async (t) => {
  for (const [line, why] of [
    ['job', /no benchmark "job"/],
    ['jobs a:1', /"a:1" is no flag/],
    ['jobs --sever a:1', /no benchmark has the flag --sever/],
    ['jobs --server', /--server needs an address/],
    ['jobs --seconds 5s', /needs a number above 0, not "5s"/],
    ['jobs --tls off', /takes no value/],
    ['jobs --peer redis', /needs bullmq/],
    ['produce --replicas 2', /needs 1 or 3/],
  ] as const) {
    t.throws(() => read(line), why, line);
  }
});

t.test('what needs another system says so', async (t) => {
  t.throws(() => read('idle', 'darwin'), /idle needs Linux/);
  t.throws(() => read('fetch --cold', 'win32'), /fetch --cold needs Linux/);
  t.throws(() => read('jobs --peer bullmq', 'win32'), /needs Linux or macOS/);
  t.same(read('jobs --peer bullmq', 'darwin').warnings, []);
});

t.test('the commands of the page of benchmarks get no warning', async (t) => {
  for (const line of sections.flatMap(({ commands }) => Object.values(commands))) t.same(read(line).warnings, [], line);
});
