/**
 * Compares the codecs that are written by hand, for speed, with the schema in proto/. A new field in one of their
 * messages fails here until the codec handles it, or until it is listed as left out, with the reason.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import protobufjs from 'protobufjs';
import { root } from '../../../scripts/support/programs.js';
import { encodeSubmit } from '../../../src/client/jobs/submitter.js';
import { growths } from '../../../src/model/generated/growths.js';
import { historyPayloadBytesMax } from '../../../src/model/history-limits.js';
import { appNamedBy } from '../../../src/model/state-growth.js';
import type { Range } from '../../../src/net/wire/fields.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { Entry } from '../../../src/roles/broker/history/entry.js';
import { overlapOf } from '../../../src/roles/scheduler/core/derived/rivals.js';
import {
  HotWriter,
  newLeasedFields,
  newReportFields,
  newSubmitFields,
  readLeased,
  readReport,
  readSubmit,
} from '../../../src/roles/scheduler/core/formats/hot-records.js';
import { recordRowOf } from '../../../src/roles/scheduler/core/replay/records/record-types.js';
import { carryOutline } from '../../../src/roles/scheduler/core/tables/log/log-space.js';
import { labelledPolicy } from '../../../src/roles/scheduler/core/tables/runs/policy-labels.js';
import { decodeKeys } from '../../../src/roles/scheduler/core/tables/submissions/idempotency-keys.js';
import { historyEntry } from '../../../src/roles/scheduler/history/history-entry.js';
import { readRecords, recordLength, writeRecord } from '../../../src/storage/batch/record.js';
import { walkRecords } from '../../../src/storage/batch/record-walk.js';
import t from '../../support/tap.js';

// biome-ignore lint/suspicious/noExplicitAny: the fields come from the schema at run time
type Fields = any;

const messageFiles = readdirSync(join(root, 'proto')).filter((name) => name !== 'methods.proto');
const schema = protobufjs.loadSync(messageFiles.map((name) => join(root, 'proto', name)));
schema.resolveAll();
const typeOf = (name: string): protobufjs.Type => schema.lookupType(`taskd.${name}`);
const encode = (name: string, fields: Fields): Buffer => Buffer.from(typeOf(name).encode(fields).finish());

/** A value that is not the default, and differs from that of the other fields where the type allows it. */
function valueFor({ id, name, type, resolvedType }: protobufjs.Field): unknown {
  // A reason contains reasons, so a full sample would be endless.
  if (type === 'Reason') return { code: name };
  if (resolvedType instanceof protobufjs.Type) return sample(resolvedType.name);
  if (resolvedType instanceof protobufjs.Enum) return Object.values(resolvedType.values)[1];
  return { string: name, bytes: Buffer.from(name), bool: true }[type] ?? 200 + id;
}

/** A message in which every field of the schema is set. */
function sample(name: string): Fields {
  const fields = typeOf(name).fieldsArray;
  return Object.fromEntries(fields.map((field) => [field.name, field.repeated ? [valueFor(field)] : valueFor(field)]));
}

/** The fields whose value in `written` is not the one in `expected`. */
function notWritten(name: string, written: Uint8Array, expected: Fields = sample(name)): string[] {
  const found: Fields = typeOf(name).decode(written);
  const alone = (from: Fields, field: string): Buffer =>
    encode(name, Object.hasOwn(from, field) ? { [field]: from[field] } : {});
  return Object.keys(typeOf(name).fields).filter((field) => !alone(found, field).equals(alone(expected, field)));
}

/** The fields of the sample that `read` lacks. Strings, bytes and messages are read as ranges of `bytes`. */
function notRead(name: string, bytes: Uint8Array, read: Fields): string[] {
  const expected = sample(name);
  const isRead = ({ name: field, resolvedType }: protobufjs.Field): boolean => {
    const value: Range | number | boolean | undefined = read[field];
    if (typeof value !== 'object' || Array.isArray(value)) return isDeepStrictEqual(value, expected[field]);
    const content = resolvedType ? encode(resolvedType.name, expected[field]) : Buffer.from(expected[field]);
    return content.equals(bytes.subarray(value.start, value.end));
  };
  return typeOf(name)
    .fieldsArray.filter((field) => !isRead(field))
    .map((field) => field.name);
}

t.test('policy-labels.ts takes only the labels out of a RunPolicy', async (t) => {
  const bytes = encode('RunPolicy', sample('RunPolicy'));
  const { labels, rest } = labelledPolicy(bytes, { start: 0, end: bytes.length })!;
  t.match(labels, [sample('Label')]);
  t.strictSame(notWritten('RunPolicy', taskd.RunPolicy.encode(rest!).finish()), ['labels']);
});

t.test('rivals.ts reads the overlap of a RunSubmit', async (t) => {
  const [submit, fields] = [sample('RunSubmit'), newSubmitFields()];
  const bytes = encode('RunSubmit', submit);
  readSubmit(bytes, fields);
  t.equal(overlapOf(bytes, fields), submit.policy.overlap);
});

t.test('hot-records.ts reads RunSubmit, RunLeased and RunReport', async (t) => {
  const [submit, leased, report] = [newSubmitFields(), newLeasedFields(), newReportFields()];
  const read = <T>(name: string, reader: (bytes: Uint8Array, into: T) => boolean, into: T): Uint8Array => {
    const bytes = encode(name, sample(name));
    t.ok(reader(bytes, into), name);
    return bytes;
  };
  t.strictSame(
    notRead('RunSubmit', read('RunSubmit', readSubmit, submit), { ...submit, argumentsArtifact: submit.artifact }),
    ['itemsDigest', 'resumes'],
    'replay ignores the digest, and decodes the other only for a dead map',
  );
  t.strictSame(notRead('RunLeased', read('RunLeased', readLeased, leased), leased), []);
  t.strictSame(
    notRead('RunReport', read('RunReport', readReport, report), { ...report, resultArtifact: report.artifact }),
    [
      'unfit',
      'delayByRule',
      'errorCopy',
      'awaitedStep',
      'progress',
      'signalsRead',
      'leftArtifacts',
      'droppedField',
      'accepted',
      'refusedStep',
      'leftOff',
      'failedStep',
    ],
    'replay decodes the four messages, and ignores the others',
  );
  t.match(
    [report.awaitedStep, report.progress, report.signalsRead, report.accepted],
    [sample('AwaitedStep'), sample('RunProgress'), sample('SignalsRead'), sample('Accepted')],
  );
});

t.test('hot-records.ts writes RunLeased and RunReport', async (t) => {
  const writer = new HotWriter();
  const { epoch, run, attempt, lost, workerId, incarnation, timeoutMs, guarded, retry } = sample('RunLeased');
  const policy = taskd.RetryPolicy.encode(retry).finish();
  const leased = writer.leased(
    epoch,
    run,
    attempt,
    lost,
    Buffer.from(workerId),
    incarnation,
    timeoutMs,
    guarded,
    policy,
  );
  t.strictSame(notWritten('RunLeased', leased), []);
  t.strictSame(notWritten('RunReport', writer.workerReport(sample('RunReport'))), [
    'unfit',
    'delayByRule',
    'droppedField',
  ]);
});

t.test('submitter.ts writes RunSubmit', async (t) => {
  const { appId, debounce, parent, itemsDigest, ...plain } = sample('RunSubmit');
  t.strictSame(
    notWritten('RunSubmit', encodeSubmit(plain, { appId }), { ...plain, appId }),
    ['part', 'outboxRow', 'resumes'],
    'these come only with a parent or a digest, or from an outbox',
  );
  for (const more of [{ debounce }, { parent }, { itemsDigest }]) {
    const record = { ...plain, ...more };
    t.strictSame(notWritten('RunSubmit', encodeSubmit(record, { appId }), { ...record, appId }), []);
  }
});

t.test('record.ts and record-walk.ts read and write Record', async (t) => {
  const record = sample('Record');
  const expected = Buffer.from(typeOf('Record').encodeDelimited(record).finish());
  const written = Buffer.alloc(recordLength(record));
  writeRecord(written, 0, record);
  t.strictSame(written, expected);
  const read: unknown[] = [];
  readRecords(expected, 7, 1, (each) => read.push(each));
  t.strictSame(read, [{ ...record, offset: 7 }]);
  t.equal(walkRecords(expected, 0), 1);
});

t.test('history-entry.ts writes EndedRun and RunView', async (t) => {
  const ended = sample('EndedRun');
  const view = ended.run;
  view.outputLeases.at(-1).end = view.outputCount;
  const entryOf = (details: Fields) =>
    historyEntry(view.shard, view.app, { ...view, causeAt: ended.cause, undoLeft: '' }, details, ended.detailPieces);
  const { run }: Fields = typeOf('EndedRun').decode(entryOf(view));
  t.strictSame(
    notWritten('RunView', encode('RunView', run), view),
    [
      'waitsFor',
      'itemsDigest',
      'waitReason',
      'hasSupersededCaller',
      'hasUndoneCaller',
      'hasMarks',
      'errorCopy',
      'mayUndo',
      'servesUndoing',
      'awaitedSignals',
    ],
    'a run in the history has none of these',
  );

  const digests = `sha256:${'a'.repeat(64)}`;
  const long = Buffer.from(`"${digests}"`.padEnd(historyPayloadBytesMax + 1));
  const cut = {
    argumentsBytes: long.length,
    resultBytes: long.length,
    digests: digests + digests,
    statusBytes: long.length,
  };
  const entry = entryOf({ ...view, arguments: long, result: long, status: long });
  // Its payloads are cut, and only answers have `isCandidate`.
  t.strictSame(notWritten('EndedRun', entry, { ...ended, ...cut }), ['run', 'isCandidate']);
});

t.test('entry.ts reads the fields of EndedRun and RunView that the index needs', async (t) => {
  const bytes = encode('EndedRun', sample('EndedRun'));
  const entry = new Entry();
  t.ok(entry.read(bytes));
  t.strictSame(notRead('EndedRun', bytes, { cause: entry.cause, detailPieces: entry.detailPieces }), [
    'run',
    'argumentsBytes',
    'resultBytes',
    'digests',
    'statusBytes',
    'isCandidate',
  ]);
  // biome-ignore format: one line for each field would hide the test
  t.strictSame(notRead('RunView', bytes, { ...entry, workerId: entry.worker }), [
    'attempt', 'attemptsMax', 'lost', 'dueMs', 'startedMs', 'priority', 'waitsFor', 'timeoutMs',
    'delaysMs', 'argumentsArtifact', 'resultArtifact', 'itemsDigest', 'stops', 'waitReason',
    'hasSupersededCaller', 'hasUndoneCaller', 'outputCount', 'outputLeases', 'outputOutline', 'policy', 'idempotencyKey',
    'idempotencyMs', 'progress', 'status', 'unreadSignals', 'restarts', 'isUndoIncomplete', 'hasMarks', 'trailers',
    'errorCopy', 'mayUndo', 'servesUndoing', 'refusedSignals', 'awaitedSignals', 'duplicateOf', 'replayUndoes',
    'origins',
  ]);
});

/** The fields of a message, as in "uint64 epoch = 1". */
const declared = (name: string): string[] =>
  typeOf(name).fieldsArray.map(
    ({ repeated, type, name, id }) => `${repeated ? 'repeated ' : ''}${type} ${name} = ${id}`,
  );

// The next codecs are only a few lines each. Change the codec and its list together.

t.test('job-decider.ts writes these fields of RunScheduled and FireSkipped', async (t) => {
  const fire = [
    'uint64 epoch = 1',
    'uint64 job = 2',
    'uint64 version = 3',
    'uint64 fireMs = 4',
    'uint64 nextFireMs = 5',
    'uint32 merged = 6',
  ];
  t.strictSame(declared('RunScheduled'), [...fire, 'repeated Input inputs = 8']);
  t.strictSame(declared('FireSkipped'), [...fire, 'SkipReason reason = 7', 'repeated Input inputs = 8']);
});

t.test('checkpoints.ts reads every field of SavedStates as a part', async (t) => {
  t.strictSame(declared('SavedStates'), ['repeated SavedState parts = 1']);
});

t.test(
  'section.ts hands out the entries of these fields undecoded, and the keys of runs are read from them',
  async (t) => {
    for (const field of [
      'repeated SavedIdempotencyKeys idempotencyKeys = 7',
      'repeated SavedText runKeys = 19',
      'repeated SavedJournal journals = 20',
      'repeated SavedOutput outputs = 70',
    ])
      t.ok(declared('SavedState').includes(field), field);
    t.strictSame(declared('SavedText').slice(0, 2), ['uint64 offset = 1', 'string text = 2']);
  },
);

t.test('idempotency-keys.ts finds the keys of a SavedIdempotencyKeys, and decodes the rest', async (t) => {
  const { message, bytes, bounds } = decodeKeys(encode('SavedIdempotencyKeys', sample('SavedIdempotencyKeys')));
  t.strictSame(notWritten('SavedIdempotencyKeys', taskd.SavedIdempotencyKeys.encode(message).finish()), ['keys']);
  t.equal(Buffer.from(bytes.subarray(...bounds)).toString(), 'keys');
});

t.test('log-space.ts reads what replay needs of a Carry', async (t) => {
  const { epoch, index, offsets, ...others } = sample('Carry');
  t.strictSame(Object.keys(others), ['types', 'values']);
  const bytes = encode('Carry', { ...sample('Carry'), values: [offsets, Buffer.alloc(0)] });
  t.same(carryOutline.decode(bytes), { epoch, index, offsets, count: 2 });
  t.throws(() => carryOutline.decode(bytes.subarray(0, -1)));
});

t.test('packed-journal.ts reads these fields without decoding a journal, and skips the others', async (t) => {
  const read = {
    SavedJournal: [
      'uint64 run = 1',
      'bytes entries = 4',
      'repeated SavedWait waits = 5',
      'repeated SavedSignal inbox = 6',
      'bool isSuspended = 7',
      'bool isResumed = 8',
      'uint64 startedMs = 15',
      'uint64 dueMs = 16',
      'uint32 stoppingChildren = 18',
      'repeated uint64 formerRuns = 22',
    ],
    SavedWait: ['uint64 id = 1', 'uint64 dueMs = 4', 'uint64 sinceMs = 5'],
    SavedSignal: ['uint64 at = 1'],
  };
  for (const [name, fields] of Object.entries(read))
    for (const field of fields) t.ok(declared(name).includes(field), field);
});

t.test('artifact-store.ts finds all that an ArtifactFolder refers to in its digests', async (t) => {
  t.strictSame(declared('ArtifactFolder'), [
    'uint32 format = 6',
    'repeated string paths = 1',
    'repeated FolderEntryKind kinds = 2',
    'bytes digests = 3',
    'repeated uint64 sizes = 4',
    'repeated string targets = 5',
  ]);
});

t.test('state-growth.ts finds the app in each command that grows the state', async (t) => {
  const commands = Object.keys(growths)
    .map((name) => taskd.RecordType[name as keyof typeof growths])
    .filter((type) => recordRowOf(type)!.writer === 'client' && type !== taskd.RecordType.RUN_REPLAY);
  t.ok(commands.length > 0);
  for (const type of commands) {
    const name = Object.entries(taskd).find(([, codec]) => codec === recordRowOf(type)!.codec)![0];
    t.equal(appNamedBy({ type, value: encode(name, { appId: 300, run: 5, name: 'n' }) }), 300, name);
  }
});

t.test('this file tests every user of FieldReader and FieldWriter', async (t) => {
  const own = readFileSync(new URL(import.meta.url), 'utf8');
  const users = (readdirSync(join(root, 'src'), { recursive: true }) as string[])
    .filter((path) => path.endsWith('.ts'))
    .filter((path) => /new Field(Reader|Writer)\(/.test(readFileSync(join(root, 'src', path), 'utf8')))
    .map((path) => basename(path));
  t.ok(users.includes('hot-records.ts'));
  t.strictSame(
    users.filter((name) => !own.includes(`t.test('${name} `)),
    [],
  );
});
