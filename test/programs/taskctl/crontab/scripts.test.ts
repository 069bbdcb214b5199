/** Runs imported scripts and exported commands with the real shell. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { userInfo } from 'node:os';
import { linesOf, readEntry } from '../../../../src/programs/taskctl/crontab/entries.js';
import { commandText, type ExecArguments } from '../../../../src/programs/taskctl/crontab/export-command.js';
import { scriptFor } from '../../../../src/programs/taskctl/crontab/script.js';
import fc from '../../../support/seeded-check.js';
import { needsPosix } from '../../../support/systems.js';
import t from '../../../support/tap.js';

const me = userInfo().username;
const home = t.testdir({ "it's 100%": {} });

/** Runs the script of the crontab's first line, with arguments and input that it must ignore. */
function run(crontab: string, user = me): SpawnSyncReturns<string> {
  const { text, variables } = linesOf(crontab)[0]!;
  const script = scriptFor(readEntry(text, false), user, variables).text;
  return spawnSync('/bin/sh', ['-c', script, 'script', 'argument'], {
    ...{ env: { HOME: home, PATH: '/nowhere' }, cwd: '/', input: 'from the run', encoding: 'utf8' },
  });
}

t.test(
  "a script gives its command cron's environment, and nothing from the run",
  needsPosix('runs /bin/sh'),
  async (t) => {
    const shown = '@daily echo "$SHELL|$PATH|$LOGNAME|$PWD|$#|$A"; cat; exit 3\n';
    t.has(run(`LOGNAME=other\nA=$HOME 'x\n${shown}`), {
      status: 3,
      stdout: `/bin/sh|/usr/bin:/bin|${me}|${home}|0|$HOME 'x\n`,
    });
    t.equal(run('HOME=/nowhere\n@daily pwd\n').stdout, '/\n');
    t.equal(run('SHELL=/bin/echo\nUID=7\nA-B=1\n@daily a  b\n').stdout, '-c a  b\n');
    t.equal(run('@daily cat%a\\%%b\n').stdout, 'a%\nb\n');
  },
);

t.test('a script refuses to run as another user', needsPosix('runs /bin/sh'), async (t) => {
  for (const user of [me === 'root' ? 'nobody' : 'root', 'no-such-user']) {
    t.match(run('@daily echo started\n', user), {
      status: 126,
      stdout: /^$/,
      stderr: new RegExp(`runs only as ${user}:`),
    });
  }
});

t.test(
  "a script waits for the background processes of its command, and keeps the command's exit code",
  needsPosix('runs /bin/sh'),
  async (t) => {
    t.has(run('@daily cat; (sleep 0.2; echo late >late) >/dev/null 2>&1 & exit 4%in\n'), { status: 4, stdout: 'in\n' });
    t.equal(run('@daily cat late\n').stdout, 'late\n');
  },
);

t.test(
  'any text survives the export, the rules of cron, the import and the shell',
  needsPosix('runs /bin/sh'),
  async (t) => {
    const through = (exec: ExecArguments): string => run(`* * * * * ${commandText(exec)}\n`).stdout;
    t.equal(through({ command: '/bin/pwd', cwd: `${home}/it's 100%` }), `${home}/it's 100%\n`);
    const unit = fc.constantFrom(...'%\\\'"$`&;#*~=- \t\n\r\x1b\x85aé日', '$(id)', '\\%');
    const text = fc.string({ unit, maxLength: 8 });
    const print = 'printf "[%s]" "$V" "$@"; cat';
    await fc.assert(
      fc.property(fc.array(text, { maxLength: 3 }), text, text, (args, value, input) => {
        const exec = { command: '/bin/sh', args: ['-c', print, 'sh', ...args], env: { V: value }, input };
        const isPortable = !/\\\\|\p{Cc}/u.test(commandText(exec));
        return isPortable && through(exec) === [value, ...args].map((each) => `[${each}]`).join('') + input;
      }),
      { numRuns: 60 },
    );
  },
);
