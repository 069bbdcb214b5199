import type { Command } from 'commander';
import { linkFragment, sessionJson } from '../../../admin/operations/sessions.js';
import type { TokenView } from '../../../admin/operations/token-manager.js';
import { InputError } from '../../../text/input-error.js';
import type { Column } from '../../../text/output.js';
import { counted } from '../../../text/quantities.js';
import { distance, isoInstant, pastDistance } from '../../../text/shown-instants.js';
import type { WithNameServers } from './registry-session.js';
import { addRightFlags, type RightFlags, rightsIn } from './tokens.js';

/** Adds the `taskctl sessions` commands, which are about the people who use the console. */
export function addSessions(program: Command, withNameServers: WithNameServers): void {
  const sessions = program.command('sessions').description('sessions: who is signed in to the console');
  const link = sessions.command('link <name>').description('print a link that signs a person in, once');
  addRightFlags(link, ['admin', 'view'])
    .option('--console <url>', "the console's address (default: that of the server with the cluster's keys)", parseUrl)
    .addHelpText(
      'after',
      `
The link works for 15 minutes, and the session for 12 hours.

Examples:
  taskctl sessions link ann --admin
  taskctl sessions link bo --view --manage mail --console https://taskd.example.org:7401`,
    )
    .action((name: string, flags: RightFlags & { readonly console?: string }) => {
      const rights = rightsIn(link, flags, ['admin', 'view'], 'link');
      return withNameServers(async ({ names, output, nowMs }) => {
        const { secret, view, consoleUrl } = await names.sessions.issueLink(name, rights);
        const url = (flags.console ?? consoleUrl) + linkFragment(secret);
        if (url.startsWith('#'))
          output.note("the server with the keys has no console: put a console's address in front");
        const end = distance(view.expiresMs, nowMs);
        output.understood(`the link signs "${name}" in with ${rights.join(' ')}; it works once, and expires ${end}`);
        output.done(url, { name, rights, url, expires: isoInstant(view.expiresMs) });
        return undefined;
      });
    });
  sessions
    .command('ls')
    .description('list who is signed in')
    .addHelpText('after', '\nExample:\n  taskctl sessions ls')
    .action(() =>
      withNameServers(async ({ names, output, nowMs }) => {
        output.list(await names.sessions.list(), columns(nowMs), sessionJson, 'nobody is signed in');
        return undefined;
      }),
    );
  sessions
    .command('end <name>')
    .description('end all sessions and unused links of a person, or the session with this id')
    .addHelpText('after', '\nExample:\n  taskctl sessions end ann@example.org')
    .action((idOrName: string) =>
      withNameServers(async ({ names, output }) => {
        const ended = await names.sessions.end(idOrName);
        const text =
          ended.length === 0
            ? 'no session has this name or id: "taskctl sessions ls" lists them'
            : `ended ${counted(ended.length, 'session')} of "${ended[0]!.name}"`;
        output.done(text, { sessions: ended.map(sessionJson) });
        return undefined;
      }),
    );
}

function parseUrl(text: string): string {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) {
    throw new InputError('it must be an address such as https://taskd.example.org:7401.');
  }
  const { origin, pathname } = new URL(text);
  return origin + pathname.replace(/\/?$/, '/');
}

function columns(nowMs: number): Column<TokenView>[] {
  return [
    ['NAME', ({ name }) => name],
    ['RIGHTS', ({ rights }) => rights.join(' '), 'prose'],
    ['BEGAN', ({ issuedMs }) => pastDistance(issuedMs, nowMs)],
    ['EXPIRES', ({ expiresMs }) => distance(expiresMs, nowMs)],
    ['ID', ({ id }) => id],
  ];
}
