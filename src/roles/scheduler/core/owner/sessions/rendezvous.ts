import { murmur2 } from '../../../../../base/murmur2.js';
import type { Session, SessionFilter } from './session.js';

const leadersMax = 4;

interface Member {
  readonly session: Session;
  /** Buffers for `scoreOf`, by the bucket's number of digits. */
  readonly texts: Uint8Array[];
}

interface Leader {
  readonly session: Session;
  readonly score: number;
}

/**
 * Rendezvous hashing: a bucket of keys belongs to the worker with the lowest score for it. So a key moves only to a worker
 * that joins, or away from a worker that leaves.
 *
 * Each bucket remembers its best few sessions, the *leaders*. A session that joins is compared only with them. All sessions
 * are scored when a bucket is first used, and when none of its leaders is left or accepted.
 */
export class Rendezvous {
  readonly #members = new Map<Session, Member>();
  /** By bucket, best first. No other session is better than a leader. */
  readonly #leaders = new Map<number, Leader[]>();

  add(session: Session): void {
    const member = { session, texts: [] };
    this.#members.set(session, member);
    for (const [bucket, leaders] of this.#leaders) {
      const score = scoreOf(member, `${bucket}`);
      if (leaders.length > 0 && beats(session, score, leaders.at(-1))) insert(leaders, session, score);
    }
  }

  delete(session: Session): void {
    if (!this.#members.delete(session)) return;
    for (const leaders of this.#leaders.values()) {
      const at = leaders.findIndex((leader) => leader.session === session);
      if (at >= 0) leaders.splice(at, 1);
    }
  }

  best(bucket: number, accepts: SessionFilter): Session | undefined {
    return (this.#leaders.get(bucket)?.find(({ session }) => accepts(session)) ?? this.#scan(bucket, accepts))?.session;
  }

  #scan(bucket: number, accepts: SessionFilter): Leader | undefined {
    const digits = `${bucket}`;
    const leaders: Leader[] = [];
    let best: Leader | undefined;
    for (const member of this.#members.values()) {
      const { session } = member;
      const score = scoreOf(member, digits);
      if (leaders.length < leadersMax || beats(session, score, leaders[leadersMax - 1]))
        insert(leaders, session, score);
      if (beats(session, score, best) && accepts(session)) best = { session, score };
    }
    this.#leaders.set(bucket, leaders);
    return best;
  }
}

/** The hash of "BUCKET WORKER_ID". All releases must agree on it, or keys would move in an upgrade. */
function scoreOf({ session, texts }: Member, digits: string): number {
  const text = (texts[digits.length - 1] ??= Buffer.from(`${digits} ${session.info.workerId}`));
  for (let i = 0; i < digits.length; i++) text[i] = digits.charCodeAt(i);
  return murmur2(text);
}

function beats(session: Session, score: number, other: Leader | undefined): boolean {
  if (other === undefined || score < other.score) return true;
  return score === other.score && session.info.workerId < other.session.info.workerId;
}

function insert(leaders: Leader[], session: Session, score: number): void {
  let at = leaders.length;
  for (; at > 0 && beats(session, score, leaders[at - 1]); at--) leaders[at] = leaders[at - 1]!;
  leaders[at] = { session, score };
  if (leaders.length > leadersMax) leaders.pop();
}
