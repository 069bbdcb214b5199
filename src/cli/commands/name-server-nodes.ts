import type { Command } from 'commander';
import { ExitCode } from '../exit-codes.js';
import type { NameServerView, OwnerView } from '../name-server-views.js';
import type { NodeAnswer } from '../name-servers.js';
import type { Column } from '../output.js';
import { duration } from '../quantities.js';
import type { WithNameServers } from './registry-session.js';

/**
 * A value on which name servers disagree. Such a difference is often only temporary, because a change reaches the name
 * servers at different times.
 */
export interface Difference {
  /** Node id of the name server that the disagreement is about. Empty if it is about a cluster-wide total. */
  readonly owner: string;
  readonly what: 'instances' | 'overrides' | 'state' | 'incarnation';
  /** The value that each name server reports, by its node id. */
  readonly values: Readonly<Record<string, string | number>>;
}

export function addNameServerNodes(ns: Command, withNameServers: WithNameServers): void {
  ns.command('nodes')
    .description('show the state of each name server, and how it sees the others')
    .addHelpText(
      'after',
      `
Queries the given name servers and all their known peers. "*" marks values on which name servers disagree. Brief
disagreements are normal. The exit code is 1 if a name server does not answer, and 4 if none answers.

Examples:
  taskctl ns nodes
  taskctl --server 127.0.0.1:7400,127.0.0.1:7402 ns nodes --json`,
    )
    .action(() =>
      withNameServers(async ({ names, output }) => {
        const answers = await names.nodes();
        const views = answers.flatMap(({ view }) => view ?? []);
        const differences = differencesOf(views);
        if (output.isJson) output.one({ nodes: answers.map(nodeJson), differences });
        else {
          output.list(answers, nodeColumns(differences), nodeJson, 'no name servers');
          output.text('');
          output.list(ownersOf(views), ownerColumns(views, differences), (owner) => owner, 'no name server is known');
          for (const each of differences) output.note(sentence(each));
        }
        return answers.length === views.length ? undefined : ExitCode.FAILED;
      }),
    );
}

/**
 * Finds values on which the name servers disagree. Doesn't compare `ageMs` and `sequence` of an `OwnerView`, because
 * they always differ a little.
 */
export function differencesOf(views: readonly NameServerView[]): Difference[] {
  const found: Difference[] = [];
  const compare = (
    owner: string,
    what: Difference['what'],
    value: (view: NameServerView) => string | number,
    among: readonly NameServerView[] = views,
  ): void => {
    const values = among.map((view) => [view.nodeId, value(view)] as const);
    if (new Set(values.map(([, each]) => each)).size > 1) {
      found.push({ owner, what, values: Object.fromEntries(values) });
    }
  };
  compare('', 'instances', (view) => view.instances);
  compare('', 'overrides', (view) => view.overrides);
  for (const owner of ownersOf(views)) {
    const seen = (view: NameServerView): OwnerView | undefined => view.owners.find((each) => each.owner === owner);
    // A name server reports its own state as `self`. Treat that as `alive`, since the server has just answered.
    const state = (view: NameServerView): string => {
      const text = seen(view)?.state ?? 'unknown';
      return text === 'self' ? 'alive' : text;
    };
    compare(owner, 'state', state);
    const knowing = views.filter((view) => seen(view) !== undefined);
    compare(owner, 'incarnation', (view) => seen(view)!.incarnation, knowing);
    compare(owner, 'instances', (view) => seen(view)!.instances, knowing);
  }
  return found;
}

function ownersOf(views: readonly NameServerView[]): string[] {
  return [...new Set(views.flatMap(({ owners }) => owners.map(({ owner }) => owner)))].sort();
}

function nodeColumns(differences: readonly Difference[]): Column<NodeAnswer>[] {
  const isMarked = (what: string): boolean => differences.some((each) => each.owner === '' && each.what === what);
  const of =
    (value: (view: NameServerView) => string | number) =>
    ({ view }: NodeAnswer): string | number =>
      view === undefined ? '-' : value(view);
  const marked = (what: 'instances' | 'overrides') => of((view) => (isMarked(what) ? `${view[what]} *` : view[what]));
  return [
    ['NODE', of((view) => view.nodeId)],
    ['ADDRESS', ({ address }) => address],
    ['STATE', ({ view, error }) => (view === undefined ? `no answer (${error?.codeName ?? '-'})` : stateOf(view))],
    ['INCARNATION', of((view) => view.incarnation)],
    ['SESSIONS', of((view) => view.sessions)],
    ['INSTANCES', marked('instances')],
    ['WATCHERS', of((view) => view.watchers)],
    ['OVERRIDES', marked('overrides')],
    ['LINKS', of((view) => `${view.peers.filter((each) => each.isConnected).length}/${view.peers.length}`)],
    ['STALE', of((view) => duration(view.staleMs))],
  ];
}

function ownerColumns(views: readonly NameServerView[], differences: readonly Difference[]): Column<string>[] {
  const isMarked = (owner: string): boolean => differences.some((each) => each.owner === owner);
  const cell = (view: NameServerView, owner: string): string => {
    const seen = view.owners.find((each) => each.owner === owner);
    const mark = isMarked(owner) ? ' *' : '';
    if (seen === undefined) return `-${mark}`;
    const age = seen.state === 'self' ? '' : ` ${duration(seen.ageMs)}`;
    return `${seen.state}${age}, ${seen.instances}${mark}`;
  };
  return [
    ['OWNER (instances)', (owner) => owner],
    ...views.map((view): Column<string> => [`SEEN BY ${view.nodeId}`, (owner) => cell(view, owner)]),
  ];
}

function stateOf({ isReady, isFrozen, isCold }: NameServerView): string {
  return [isReady ? 'ready' : 'not ready', ...(isFrozen ? ['frozen'] : []), ...(isCold ? ['cold'] : [])].join(', ');
}

function sentence({ owner, what, values }: Difference): string {
  const about = owner === '' ? what : `${what} of ${owner}`;
  const said = Object.entries(values).map(([node, value]) => `${value} at ${node}`);
  return `the name servers disagree on the ${about}: ${said.join(', ')}`;
}

/** The answer of a name server in JSON output. */
export function nodeJson({ address, view, error }: NodeAnswer): Record<string, unknown> {
  if (view !== undefined) return { address, ...view, error: null };
  return { address, error: { code: error?.codeName, message: error?.message } };
}
