import { z } from 'zod';
import { differencesOf, nodeJson } from '../../operations/name-server-nodes.js';
import { namedEnum, namedObject } from '../named-shapes.js';
import { type Route, route } from '../route.js';
import { errorDetail } from '../shapes.js';

const text = z.string();
const count = z.int().min(0);
const flag = z.boolean();

const answering = z.strictObject({
  ...{ address: text, nodeId: text, incarnation: count, isReady: flag, isFrozen: flag, isCold: flag },
  ...{ sessions: count, instances: count, watchers: count, overrides: count, staleMs: count },
  owners: z
    .array(
      namedObject('NameServerView', {
        owner: text,
        state: text,
        incarnation: count,
        sequence: count,
        ageMs: count,
        instances: count,
      }),
    )
    .describe('The state of every name server, as seen by this one'),
  peers: z.array(namedObject('NameServerPeer', { address: text, nodeId: text, isConnected: flag })),
});
const nameServer = namedObject('NameServer', {
  ...answering.partial().shape,
  address: text,
  error: errorDetail.nullable().describe('Why it has not answered. Then the only other field is "address"'),
});

const difference = namedObject('NameServerDifference', {
  owner: text.describe('The name server whose data is compared; empty if a total over all name servers is compared'),
  what: namedEnum('DifferenceKind', ['instances', 'overrides', 'state', 'incarnation']),
  values: z.record(text, z.unknown()).describe('The text or number reported by each name server, keyed by node id'),
});

export const nameServerRoutes: readonly Route[] = [
  route({
    method: 'GET',
    path: '/name-servers',
    id: 'listNameServers',
    summary: 'Show the state of each name server, and the values on which they disagree.',
    status: 200,
    answer: namedObject('NameServerList', { nodes: z.array(nameServer), differences: z.array(difference) }),
    handle: async ({ names }) => {
      const answers = await names.nodes();
      return { nodes: answers.map(nodeJson), differences: differencesOf(answers.flatMap(({ view }) => view ?? [])) };
    },
  }),
];
