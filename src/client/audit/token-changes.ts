/** Reads who has issued and revoked tokens. The servers with the cluster's keys store that in their list of tokens. */
import { isTaskdError } from '../../base/errors.js';
import { tokenSource } from '../../model/audit.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { listTokens } from '../../net/wire/methods.js';
import { formatAddress, parseAddress } from '../../runtime/net.js';
import type { ClientNetwork } from '../client-network.js';
import type { PlacedEntry } from './audit-entry.js';

const answerMs = 2_000;

/** Asks one server after another. Resolves with undefined if none that has the keys answers. */
export async function tokenChanges(network: ClientNetwork): Promise<PlacedEntry[] | undefined> {
  const asked = new Set<string>();
  const configured = async (): Promise<string[]> => network.brokerNetwork().nameServers?.map(formatAddress) ?? [];
  const registered = async (): Promise<string[]> =>
    (await network.nodes(0)).flatMap(({ service, addresses }) => (service.startsWith('taskd.') ? addresses : []));
  for (const find of [configured, registered]) {
    for (const address of await find().catch(() => [])) {
      if (asked.has(address)) continue;
      asked.add(address);
      try {
        const caller = network.callerTo(parseAddress(address)!);
        const { message } = await caller.call(listTokens, { forAudit: true }, { deadlineMs: answerMs });
        const entries = (message.tokens as taskd.TokenView[]).flatMap(entriesOf);
        return entries.map((entry, sequence) => ({ timeMs: entry.timeMs, source: tokenSource, sequence, entry }));
      } catch (error) {
        if (!isTaskdError(error)) throw error;
      }
    }
  }
  return undefined;
}

function entriesOf({ id, name, rights, expiresMs, changes }: taskd.TokenView): PlacedEntry['entry'][] {
  let token = { id, rights, ...(expiresMs > 0 && { expiresMs }) };
  return (changes as taskd.TokenChange[]).map(({ timeMs, who, tokenId, revokedMs }) => {
    const about = { timeMs, who, tokenId, via: '', app: '', name, run: '' };
    if (revokedMs === 0) return { ...about, action: 'token.issue', after: { token } };
    const before = { token };
    token = { ...token, ...{ revokedMs } };
    return { ...about, action: 'token.revoke', before, after: { token } };
  });
}
