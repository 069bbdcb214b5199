/** A history on a simulated broker, with small blocks. The topic outlives the broker's restarts. */
import { writeU32 } from '../../../../src/base/bytes.js';
import { crc32 } from '../../../../src/base/crc32.js';
import type { Principal } from '../../../../src/net/rpc/access.js';
import type { ServerCall } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { BlockFile } from '../../../../src/roles/broker/history/block-file.js';
import { HistoryService } from '../../../../src/roles/broker/history/history-service.js';
import {
  type HistoryOptions,
  HistoryStore,
  historyDefaults,
} from '../../../../src/roles/broker/history/history-store.js';
import type { MirrorTerm } from '../../../../src/roles/broker/mirror/mirror-term.js';
import type { Clock } from '../../../../src/runtime/clock.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { readFile, replaceFile } from '../../../../src/runtime/whole-file.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../../src/storage/batch/record.js';
import type { TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import { data, MirrorRig } from '../mirror/mirror-rig.js';

export const folder: string = `${data}/history`;
const { HISTORY_RUN_DETAIL, HISTORY_ERASURE } = taskd.HistoryRecordType;

/** The entry of a run of the app `shop`. Its arguments are `<run>`. */
export function entry(
  run: number,
  view: taskd.RunView.$Properties = {},
  more: taskd.EndedRun.$Properties = {},
): NewRecord {
  const state = taskd.RunState.SUCCEEDED;
  const usual = { run, app: 'shop', state, createdMs: run, endedMs: run, arguments: Buffer.from(`<${run}>`) };
  return { value: taskd.EndedRun.encode({ run: { ...usual, ...view }, cause: run + 1, ...more }).finish() };
}

export const entries = (
  from: number,
  to: number,
  view: (run: number) => taskd.RunView.$Properties = () => ({}),
): NewRecord[] => Array.from({ length: to - from }, (_, i) => entry(from + i, view(from + i)));

export const piece = (detail: taskd.RunDetail.$Properties): NewRecord => ({
  type: HISTORY_RUN_DETAIL,
  value: taskd.RunDetail.encode(detail).finish(),
});

export const erasure = (fields: taskd.Erasure.$Properties): NewRecord => ({
  type: HISTORY_ERASURE,
  value: taskd.Erasure.encode({ app: 'shop', cause: 1e9, ...fields }).finish(),
});

export class HistoryRig {
  readonly brokers: MirrorRig;
  /** The artifacts that wipes have released, as `app hex endedMs`. */
  readonly released: string[] = [];
  log: MemoryTaskLog;
  history!: HistoryService;
  /** The broker that runs the history. */
  id = 0;
  blockBytes = 2_000;
  freeBytes: number = Number.POSITIVE_INFINITY;
  #mirrorTerm: MirrorTerm | undefined;

  private constructor(brokers: MirrorRig) {
    this.brokers = brokers;
    // The topic runs in the process of the history, whichever that is.
    const current = (): Clock => brokers.broker(this.id).runtime.clock;
    const get = (_: unknown, name: 'timer'): unknown => current()[name].bind(current());
    this.log = new MemoryTaskLog(new Proxy({}, { get }) as Clock);
  }

  static async start(seed = 1): Promise<HistoryRig> {
    return new HistoryRig(await MirrorRig.start(seed));
  }

  get nowMs(): number {
    return Math.floor(this.brokers.broker(this.id).runtime.clock.wallMs());
  }

  on<T>(work: (runtime: Runtime) => Promise<T>): Promise<T> {
    return this.brokers.on(this.brokers.broker(this.id), work);
  }

  /** Stops the history, and opens it again. With `leader`, it runs on that broker, and has replicas. */
  async open({
    leader,
    isCache,
    log,
    ...options
  }: Partial<HistoryOptions> & {
    leader?: number;
    isCache?: boolean;
    log?: Pick<TaskLog, 'read'>;
  } = {}): Promise<void> {
    if (this.brokers.broker(this.id).isAlive) await this.stop();
    this.id = leader ?? 0;
    if (leader !== undefined) this.brokers.elect(leader);
    await this.on(async (runtime) => {
      this.#mirrorTerm = leader === undefined ? undefined : this.brokers.mirrors[leader]!.lead();
      const fitsBesideReserve = (bytes: number): boolean => bytes <= this.freeBytes;
      const space = { segmentBytes: this.blockBytes, fitsBesideReserve, appended: () => {} };
      const links = { mirrorTerm: this.#mirrorTerm, ...(isCache && { topic: this.log }) };
      this.history = new HistoryService(runtime.clock, (stopping) =>
        HistoryStore.open(
          runtime,
          folder,
          log ?? this.log,
          { ...historyDefaults, space, ...options },
          { ...links, stopping },
        ),
      );
      await this.history.ends();
    });
  }

  async stop(): Promise<void> {
    await this.on(() => Promise.all([this.#mirrorTerm?.stop(), this.history?.stop()]));
  }

  /** Appends the records, and waits until their full blocks are written. */
  async append(...records: NewRecord[]): Promise<void> {
    await this.on(() => this.log.append(records, BatchClass.OWNER));
    await this.brokers.pass(900);
  }

  /** Wipes, and trims the topic as a broker does. */
  wipe(isAutomatic = false): Promise<void> {
    const release = async (app: string, digests: ReadonlyMap<string, number>): Promise<void> => {
      for (const [hex, endedMs] of digests) this.released.push(`${app} ${hex} ${endedMs}`);
    };
    return this.on(async () => this.log.trimBefore(await this.history.wipe(release, { isAutomatic })));
  }

  call<A>(ask: (call: ServerCall<A>) => void, principal?: Principal): Promise<A> {
    return this.on(
      () => new Promise((reply, fail) => ask({ peer: { principal }, reply, fail } as unknown as ServerCall<A>)),
    );
  }

  /** Returns the runs of all pages. */
  async find(filter: taskd.RunFilter.$Properties = {}, countMax = 0): Promise<taskd.RunView[]> {
    const found: taskd.RunView[] = [];
    let before: taskd.RunPosition.$Properties | null | undefined;
    do {
      const request = { filter, countMax, withPayloads: true, before: before ?? null };
      const sent = taskd.SearchRunsRequest.decode(taskd.SearchRunsRequest.encode(request).finish());
      const page = await this.call<taskd.ISearchRunsResponse>((call) => this.history.searchRuns(sent, call));
      found.push(...page.runs!.map(({ run }) => run as taskd.RunView));
      before = page.next;
    } while (before != null);
    return found;
  }

  async ids(filter: taskd.RunFilter.$Properties = {}, countMax = 0): Promise<string> {
    return (await this.find(filter, countMax)).map(({ run }) => run).join(' ');
  }

  /** Returns the first page of `history.search`. */
  async search(fields: taskd.SearchHistoryRequest.$Properties): Promise<taskd.EndedRun[]> {
    const request = new taskd.SearchHistoryRequest(fields);
    const page = await this.call<taskd.ISearchHistoryResponse>((call) => this.history.search(request, call));
    return page.runs as taskd.EndedRun[];
  }

  detail(run: number, index = 0, principal?: Principal): Promise<taskd.IReadRunDetailResponse> {
    const request = new taskd.ReadRunDetailRequest({ run, index });
    return this.call((call) => this.history.readDetail(request, call), principal);
  }

  /** Returns the files of a broker's history that contain `text`. */
  async filesWith(text: string, id: number = this.id): Promise<string[]> {
    const found: string[] = [];
    await this.brokers.on(this.brokers.broker(id), async ({ files }) => {
      for (const path of this.brokers.files(id, folder)) {
        if (Buffer.from((await readFile(files, path, 1e9)) ?? []).includes(text)) found.push(path);
      }
    });
    return found;
  }

  /** Stops the history, and leaves in its files only what 0.2.0 writes. */
  async downgrade(): Promise<void> {
    await this.stop();
    await this.on(async ({ files }) => {
      for (const path of this.brokers.files(this.id, folder)) {
        const { lookup, summary, details, state, removed, revision, ...head } = (await BlockFile.open(files, path))
          .head;
        const bytes = (await readFile(files, path, 1e9))!;
        const [json, tail] = [Buffer.from(JSON.stringify(head)), Buffer.from(bytes.subarray(-12))];
        writeU32(tail, 0, json.length);
        writeU32(tail, 4, crc32(json));
        await replaceFile(
          files,
          path,
          bytes.subarray(0, head.entryBytes + head.indexBytes + head.timesBytes!),
          json,
          tail,
        );
      }
    });
  }
}
