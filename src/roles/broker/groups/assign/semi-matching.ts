/**
 * Distributes partitions as evenly as the members' subscriptions allow. The algorithm is from N. Harvey, R. Ladner, L.
 * Lovász, T. Tamir, "Semi-matchings for bipartite graphs and load balancing", 2003.
 *
 * A partition can move only to a member that subscribes to its topic. So member A may be unable to give a partition to
 * member C. But A may be able to give one to B, while B gives a different one to C. If C has at least two partitions
 * fewer than A, these moves make the assignment more even. Such a chain of moves is called a *cost-reducing path*. An
 * assignment without any cost-reducing path is optimal.
 */
import type { AssignQuestion } from './assignor.js';

/**
 * Completes and balances `question.result` with as few changes as possible. Before the call, each partition's entry
 * must be -1 (unassigned) or a member that subscribes to the partition's topic.
 */
export function balanceMatching(question: AssignQuestion): void {
  const matching = new Matching(question);
  matching.fill();
  matching.balance();
}

class Matching {
  readonly #question: AssignQuestion;
  readonly #topicOf: Int32Array;
  readonly #counts: number[];
  /** The partitions of each member, by member and topic. */
  readonly #owned: Map<number, number[]>[];
  /** For each member that the search has reached: the previous member on the path. */
  readonly #fromMember: Int32Array;
  /**
   * For each member that the search has reached: the topic of the partition that it would get from the previous member.
   */
  readonly #fromTopic: Int32Array;

  constructor(question: AssignQuestion) {
    const { members, topics, partitionCount } = question;
    this.#question = question;
    this.#topicOf = new Int32Array(partitionCount);
    topics.forEach(({ first, partitions }, topic) => {
      this.#topicOf.fill(topic, first, first + partitions);
    });
    this.#counts = members.map(() => 0);
    this.#owned = members.map(() => new Map());
    this.#fromMember = new Int32Array(members.length);
    this.#fromTopic = new Int32Array(members.length);
  }

  /** Assigns each free partition to the subscriber with the fewest partitions. */
  fill(): void {
    const { result, topics, holder, partitionCount } = this.#question;
    const free: number[] = [];
    for (let partition = 0; partition < partitionCount; partition++) {
      const member = result[partition]!;
      if (member < 0) free.push(partition);
      else this.#give(partition, member);
    }
    for (const partition of free) {
      const { members } = topics[this.#topicOf[partition]!]!;
      let best = members[0]!;
      for (const member of members) {
        const less = this.#counts[member]! - this.#counts[best]!;
        if (less < 0 || (less === 0 && holder[partition] === member)) best = member;
      }
      this.#give(partition, best);
    }
  }

  /** Moves partitions along cost-reducing paths until there is no such path. */
  balance(): void {
    const members = this.#counts.map((_, member) => member);
    for (let isBetter = true; isBetter;) {
      isBetter = false;
      members.sort((a, b) => this.#counts[b]! - this.#counts[a]! || a - b);
      // Members to skip, because no cost-reducing path starts from them. Suppose that the search from A visits B and
      // finds no path. A can reach every member that B can reach. So if B has no more partitions than A, a search from
      // B would fail too. `#search` marks each such B here.
      const isDone = new Uint8Array(members.length);
      // Follow at most one path per member in each round, beginning with the member that has most partitions.
      // Otherwise, a member could give away too many partitions and then need some back.
      for (const member of members) {
        const end = isDone[member] === 0 ? this.#search(member, isDone) : undefined;
        if (end === undefined) continue;
        this.#shift(member, end);
        isDone.fill(0);
        isBetter = true;
      }
    }
  }

  /**
   * Searches for a cost-reducing path that begins at `start`. Returns the member at its end. If there is no path,
   * returns undefined and marks members in `isDone`.
   */
  #search(start: number, isDone: Uint8Array): number | undefined {
    const { members: all, topics } = this.#question;
    const enough = this.#counts[start]! - 2;
    const isSeen = new Uint8Array(all.length);
    const isTopicSeen = new Uint8Array(topics.length);
    isSeen[start] = 1;
    const queue = [start];
    for (let at = 0; at < queue.length; at++) {
      const member = queue[at]!;
      for (const [topic, partitions] of this.#owned[member]!) {
        if (isTopicSeen[topic] === 1 || partitions.length === 0) continue;
        isTopicSeen[topic] = 1;
        for (const next of topics[topic]!.members) {
          if (isSeen[next] === 1) continue;
          isSeen[next] = 1;
          this.#fromMember[next] = member;
          this.#fromTopic[next] = topic;
          if (this.#counts[next]! <= enough) return next;
          queue.push(next);
        }
      }
    }
    for (const member of queue) if (this.#counts[member]! <= this.#counts[start]!) isDone[member] = 1;
    return undefined;
  }

  /** Moves one partition at each step of the path that the search found. */
  #shift(start: number, end: number): void {
    for (let to = end; to !== start;) {
      const from = this.#fromMember[to]!;
      const list = this.#owned[from]!.get(this.#fromTopic[to]!)!;
      this.#counts[from] = this.#counts[from]! - 1;
      this.#give(this.#take(list, from), to);
      to = from;
    }
  }

  /**
   * Removes one of the member's partitions from `list`, and returns it. The first choice is a partition that the
   * previous assignment didn't give to this member. The second choice is a partition that the member isn't consuming
   * yet.
   */
  #take(list: number[], member: number): number {
    const { former, holder } = this.#question;
    let best = list.length - 1;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let i = list.length - 1; i >= 0 && bestCost > 0; i--) {
      const partition = list[i]!;
      const cost = former[partition] !== member ? 0 : holder[partition] !== member ? 1 : 2;
      if (cost < bestCost) {
        best = i;
        bestCost = cost;
      }
    }
    return list.splice(best, 1)[0]!;
  }

  #give(partition: number, member: number): void {
    this.#question.result[partition] = member;
    this.#counts[member] = this.#counts[member]! + 1;
    const topic = this.#topicOf[partition]!;
    const list = this.#owned[member]!.get(topic);
    if (list === undefined) this.#owned[member]!.set(topic, [partition]);
    else list.push(partition);
  }
}
