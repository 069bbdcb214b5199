/** Reads who has replayed and purged the dead letters of groups. The broker finds that in their topics. */
import { isTaskdError } from '../../base/errors.js';
import { groupSource } from '../../model/audit.js';
import type { AuditAction } from '../../model/audit-actions.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { groupAudit } from '../../net/wire/methods.js';
import type { ClientNetwork } from '../client-network.js';
import type { PlacedEntry } from './audit-entry.js';

const answerMs = 3_000;
const noBroker = 'replays and purges of dead records are missing, because no broker answers';
const stillReading = 'replays and purges of dead records may be missing, because the broker is still reading them';

interface GroupChanges {
  readonly entries: readonly PlacedEntry[];
  readonly more: boolean;
  readonly gaps: readonly string[];
}

export async function groupChanges(
  { topics }: ClientNetwork,
  request: taskd.IGroupAuditRequest,
): Promise<GroupChanges> {
  try {
    const { entries, more, isCounting } = await topics.ask(groupAudit, request, answerMs);
    return { entries: (entries as taskd.GroupAuditEntry[]).map(placed), more, gaps: isCounting ? [stillReading] : [] };
  } catch (error) {
    if (!isTaskdError(error)) throw error;
    return { entries: [], more: false, gaps: [noBroker] };
  }
}

function placed({ timeMs, sequence, author, action, group, topic, count, ids }: taskd.GroupAuditEntry): PlacedEntry {
  return {
    ...{ timeMs, source: groupSource, sequence },
    entry: {
      ...{ timeMs, who: author?.name ?? '', tokenId: author?.tokenId ?? '', via: author?.via ?? '' },
      ...{ action: action as AuditAction, app: '', name: group, run: '' },
      after: { deadRecords: count, topic, ...(ids.length > 0 && { deadIds: ids }) },
    },
  };
}
