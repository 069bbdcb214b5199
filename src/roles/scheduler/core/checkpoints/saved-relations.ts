/** `RunRelations` in checkpoints. The fire times are a column of the runs, and the callers are saved with the calls. */
import { eachOf } from '../../../../base/sliced.js';
import { clear, range } from '../../../../net/wire/fields.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../formats/packed-numbers.js';
import type { RawEntry, Section } from '../formats/section.js';
import { type Part, PartGroup } from '../tables/relations/part-group.js';
import { entryForEachRun, type FrozenSection } from '../tables/runs/frozen-section.js';
import type { Tables } from '../tables/shard-state.js';

const TextTag = { OFFSET: 1 * 8, TEXT: 2 * 8 + 2 } as const;

export function inputSection(
  state: Tables<'runs' | 'queues' | 'relations' | 'mayRun'>,
): Section<taskd.SavedInputs.$Properties> {
  const { runs, queues, relations } = state;
  return {
    *saved() {
      for (const [row, inputs] of relations.inputs) yield { run: runs.id.get(row), inputs: [...inputs] };
    },
    restore: ({ run, inputs }: taskd.SavedInputs) => relations.inputs.set(runs.find(run), inputs as taskd.Input[]),
    *inputs() {
      for (const [row, inputs] of relations.inputs)
        if (state.mayRun(row)) yield { appId: queues.of(row).app.id, inputs };
    },
  };
}

export function originalSection({
  runs,
  relations,
}: Tables<'runs' | 'relations'>): Section<taskd.SavedOriginals.$Properties> {
  return {
    *saved() {
      for (const [row, originals] of relations.originals)
        yield { run: runs.id.get(row), originals: [...originals], isCorrected: relations.corrected.has(row) || null };
    },
    restore({ run, originals, isCorrected }: taskd.SavedOriginals) {
      relations.setOriginals(runs, runs.find(run), originals);
      if (isCorrected) relations.corrected.add(runs.find(run));
    },
  };
}

export function runKeySection({
  runs,
  queues,
  relations: { keys },
}: Tables<'runs' | 'queues' | 'relations'>): FrozenSection<taskd.SavedText.$Properties, RawEntry> {
  const key = range();
  return {
    frozen(freeze, { id }) {
      const keyOf = keys.frozenKeys(freeze);
      return entryForEachRun(keys.table.size > 0, (row) => {
        const text = keyOf(row);
        return text === undefined ? undefined : { offset: id.get(row), text };
      });
    },
    restore(entry) {
      const reader = entry.fields();
      let run = 0;
      clear(key);
      while (reader.hasMore) {
        const tag = reader.number();
        if (tag === TextTag.OFFSET) run = reader.number();
        else if (tag === TextTag.TEXT) reader.range(key);
        else reader.skip(tag);
      }
      if (!reader.isWhole) throw new RangeError("a run's key is cut off");
      const row = runs.find(run);
      keys.restore(row, queues.of(row).app.id, entry.view, key.start, key.end);
    },
  };
}

export function groupSection(
  state: Tables<'runs' | 'journals' | 'relations' | 'mayRun'>,
): Section<taskd.SavedGroup.$Properties> {
  return {
    saved: () => savedGroups(state),
    restore: (saved: taskd.SavedGroup) => restoreGroup(state, saved),
    sizeOf: ({ total }) => 1 + (total! >> 4),
    *addNeeded(offsets) {
      for (const { parts, parent, missing } of new Set(state.relations.groups.values())) {
        // The RunSubmit of a map has the digest of its items.
        if (missing > 0 && state.mayRun(state.runs.find(parent))) offsets.push(parent);
        yield* eachOf(parts, (part) => {
          offsets.push(part?.argumentsAt ?? -1);
          offsets.push(part?.cause ?? -1);
        });
      }
    },
  };
}

function* savedGroups({
  runs,
  relations,
}: Tables<'runs' | 'relations'>): Generator<taskd.SavedGroup.$Properties | undefined> {
  const found = new Map<PartGroup, { parents: number[]; members: number[] }>();
  const of = (group: PartGroup): { parents: number[]; members: number[] } =>
    found.get(group) ?? found.set(group, { parents: [], members: [] }).get(group)!;
  yield* eachOf(relations.groups, ([row, group]) => of(group).parents.push(runs.id.get(row)));
  yield* eachOf(relations.parts, ([row, part]) => of(part.group).members.push(row));
  for (const [group, { parents, members }] of found) {
    const { parent, total, processor, workers, isCancelled, parts, idempotencyKey, isProvisional, repairedAt } = group;
    const present = parts.filter((part) => part !== undefined);
    const column = (value: (part: Part) => number): Uint8Array => packNumbers(present.map(value));
    yield {
      ...{ parent, total, processor, workers: [...workers], isCancelled, parents, idempotencyKey, isProvisional },
      repairedAt: repairedAt < 0 ? null : repairedAt,
      purged: present.filter(({ isPurged }) => isPurged).map(({ index }) => index),
      indexes: column(({ index }) => index),
      runs: column(({ run }) => run),
      states: column(({ state }) => state),
      causes: column(({ cause }) => cause),
      argumentsAt: column(({ argumentsAt }) => argumentsAt),
      needsArtifacts: column(({ needsArtifacts }) => Number(needsArtifacts)),
      members: packNumbers(members.map((row) => runs.id.get(row))),
      memberIndexes: packNumbers(members.map((row) => relations.parts.get(row)!.index)),
    };
  }
}

function restoreGroup(
  { runs, relations, journals }: Tables<'runs' | 'journals' | 'relations'>,
  saved: taskd.SavedGroup,
): void {
  const group = new PartGroup(saved.parent, saved.total, saved.processor, saved.workers);
  group.isCancelled = saved.isCancelled;
  group.idempotencyKey = saved.idempotencyKey;
  group.isProvisional = saved.isProvisional;
  group.repairedAt = saved.repairedAt ?? -1;
  const lists = [saved.runs, saved.states, saved.causes, saved.argumentsAt, saved.needsArtifacts, saved.memberIndexes];
  const [ids, states, causes, argumentsAt, needsArtifacts, memberIndexes] = lists.map(unpackNumbers);
  unpackNumbers(saved.indexes).forEach((index, i) => {
    const part = group.add(index, argumentsAt![i]!, needsArtifacts![i] === 1);
    if (ids![i]! >= 0) group.started(part, ids![i]!);
    if (states![i] !== 0) group.ended(part, states![i]!, causes![i]!);
  });
  for (const index of saved.purged) group.parts[index]!.isPurged = true;
  for (const id of saved.parents) relations.groups.set(runs.find(id), group);
  unpackNumbers(saved.members).forEach((id, i) => {
    const row = runs.find(id);
    relations.parts.set(row, group.parts[memberIndexes![i]!]!);
    runs.terms.setParent(row, group.parent);
    if (group.workers.length > 0 && runs.isLive(row)) relations.pinned.add(row);
    if (runs.isDeadLetter(row)) group.deadLetters++;
    if (journals.awaitsReplay(row)) relations.keepFormer(row);
  });
}
