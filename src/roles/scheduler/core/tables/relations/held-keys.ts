import { replayRulesTogether } from '../../../../../model/replay-rules.js';
import { keyHash } from '../../formats/key-hash.js';

/** How `Caller.held_keys` may name a key. New entries get the first form: a hash, since a child can outlast its caller. */
export function heldKeyForms(appId: number, key: string, rules: number): [string, ...string[]] {
  const plain = `${appId} ${key}`;
  return rules < replayRulesTogether ? [plain] : [keyHash(`limit ${plain}`), plain];
}
