import { CommanderError } from 'commander';
import { withoutTokens } from '../../../src/base/secrets.js';
import { parseCommandLine } from '../../../src/programs/taskd/command-line.js';
import t from '../../support/tap.js';

function parse(...argv: string[]): { out: string; err: string; code: number | undefined; parsed: unknown } {
  const seen = { out: '', err: '', code: undefined as number | undefined, parsed: undefined as unknown };
  try {
    seen.parsed = parseCommandLine(argv, {
      out: (text) => {
        seen.out += text;
      },
      err: (text) => {
        seen.err += text;
      },
    });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    seen.code = error.exitCode;
  }
  return seen;
}

t.test('taskd is started with `standalone` or with `--role`', async (t) => {
  t.match(parse('standalone', '--data', 'd', '--port=1').parsed, {
    command: 'standalone',
    flags: { data: 'd', port: '1' },
  });
  t.match(parse('--role=broker', '--name-servers', '127.0.0.1:1').parsed, {
    command: 'roles',
    flags: { role: 'broker', nameServers: '127.0.0.1:1' },
  });
});

t.test('`--help` and `--version` print their text and exit with 0', async (t) => {
  const help = parse('--help');
  t.equal(help.code, 0);
  t.match(help.out, /Examples:[\s\S]*taskd standalone[\s\S]*Exit codes:/);
  t.match(parse('standalone', '--help').out, /--shards/);
  t.match(parse('--version'), { code: 0, out: /^\d+\.\d+\.\d+(-dev)?\n$/ });
});

t.test('the error for a wrong flag is one line', async (t) => {
  for (const argv of [
    ['standalone', '--prot', '1'],
    ['start'],
    ['--port=1', 'standalone'],
    ['standalone', 'now'],
    ['--port'],
  ]) {
    const { err, code } = parse(...argv);
    t.match(err, /^taskd: [^\n]+\n$/, argv.join(' '));
    t.not(code, 0);
  }
  t.match(
    parse('standalone', '--data', '--log-format=json').err,
    /--data has no value, because --log-format=json follows/,
  );
  t.match(parse('--role=broker', '--role=scheduler').err, /--role is given twice/);
  t.match(parse('standalone', '--port', '1', '--port', '2').parsed, { flags: { port: '2' } }, 'the last one wins');
  t.match(parse('standalone', '--prot', '1').err, /unknown option '--prot' \(Did you mean --port\?\)/);
});

t.test('tokens are removed from errors', async (t) => {
  const { err } = parse('standalone', '--jion=taskd://SECRET@10.0.0.1:7400');
  t.equal(withoutTokens('a connection string, taskd://…, or'), 'a connection string, taskd://…, or');
  t.equal(withoutTokens(err), "taskd: unknown option '--jion=taskd://…@10.0.0.1:7400'\n");
});
