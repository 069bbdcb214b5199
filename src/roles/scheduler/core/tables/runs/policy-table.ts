import { isBreak, type Sliced } from '../../../../../base/sliced.js';
import { checkedPolicy, runPolicyProblem } from '../../../../../model/policy-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { encodeBriefly } from '../../../../../net/wire/protobuf.js';
import { ByteColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import { type FrozenKeys, KeyTable } from '../../containers/key-table.js';

const cachedMax = 16_384;

/**
 * Interns the policies of runs. Each run with a unique key has a policy of its own, so they stay encoded, outside the heap.
 * Only some that were used recently are kept decoded. `intern` and `retain` add a reference. Index 0 is never used.
 */
export class PolicyTable {
  /** 1 if the policy has passed its check. */
  readonly #isValid = new ByteColumn();
  readonly #table = new KeyTable(0, [this.#isValid]);
  /** A policy's place is its index modulo `cachedMax`. */
  readonly #cache: ({ readonly index: number; readonly policy: taskd.RunPolicy } | undefined)[] = [];

  get size(): number {
    return this.#table.size;
  }

  /** `isOfJob` is 1 for the policy of a job, otherwise 0. */
  intern(source: Uint8Array, start: number, end: number, isOfJob: number): number {
    return this.#withPlace(this.#table.internBytes(isOfJob, source, start, end));
  }

  /** See `KeyTable.append`. */
  append(bytes: Uint8Array, isOfJob: number): number {
    return this.#withPlace(this.#table.appendBytes(isOfJob, bytes));
  }

  index(): Sliced {
    return this.#table.index();
  }

  #withPlace(index: number): number {
    while (this.#cache.length <= index % cachedMax) this.#cache.push(undefined);
    return index;
  }

  /** Like `intern`, for a run's policy that is decoded already, and never changes. Returns 0 if it has only defaults. */
  internDecoded(policy: taskd.RunPolicy): number {
    const { buf, pos } = encodeBriefly(taskd.RunPolicy, policy);
    if (pos === 0) return 0;
    const index = this.intern(buf, 0, pos, 0);
    if (this.#cache[index % cachedMax]?.index !== index) this.#cache[index % cachedMax] = { index, policy };
    if (this.#isValid.get(index) === 0 && runPolicyProblem(policy, false) === '') this.#isValid.set(index, 1);
    return index;
  }

  /** Returns why the policy is invalid, or ''. */
  problem(index: number): string {
    if (this.#isValid.get(index) === 1) return '';
    const { policy, problem } = checkedPolicy(this.#table.bytesOf(index), this.#table.scopeOf(index));
    this.#cache[index % cachedMax] = { index, policy };
    if (problem === '') this.#isValid.set(index, 1);
    return problem;
  }

  /** The policy must not be malformed. Two calls may return different objects. */
  at(index: number): taskd.RunPolicy {
    const cached = this.#cache[index % cachedMax];
    if (cached?.index === index) return cached.policy;
    const policy = taskd.RunPolicy.decode(this.#table.bytesOf(index));
    this.#cache[index % cachedMax] = { index, policy };
    return policy;
  }

  retain(index: number): void {
    this.#table.retain(index);
  }

  release(index: number): void {
    this.#table.release(index);
    if (this.#table.referencesTo(index) > 0) return;
    this.#isValid.set(index, 0);
    if (this.#cache[index % cachedMax]?.index === index) this.#cache[index % cachedMax] = undefined;
  }

  /** The present entries for a checkpoint, with breaks. */
  frozenKeys(freeze: Freeze): Iterable<taskd.SavedKey.$Properties | undefined> {
    return savedKeys(this.#table.frozen(freeze));
  }
}

function* savedKeys(table: FrozenKeys): Generator<taskd.SavedKey.$Properties | undefined> {
  for (let index = 1; index <= table.slots; index++) {
    if (table.referencesTo(index) > 0) yield { index, bytes: table.bytesOf(index), extra: table.scopeOf(index) };
    if (isBreak(index)) yield;
  }
}
