/**
 * Checks the values of a run on an outdated worker, for fields that its schemas would drop. The owner sends the schemas that
 * must lose no field: see `KeptSchemas` in tasks.proto. A worker that has got none checks nothing.
 */
import { droppedField } from '../../model/dropped-field.js';
import { decodePayload, isJson, type PayloadFormat, parsePayload, payloadText } from '../../model/payload.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Attempt } from './attempt.js';

export type DroppedField = taskd.DroppedField.$Properties;

type Declaration = taskd.TaskDeclaration.$Properties;
type Pair = readonly [own: unknown, kept: unknown];

/** The schemas of a task that differ. */
interface Differences {
  readonly hash: string;
  readonly ofArguments: Pair | undefined;
  readonly bySignal: ReadonlyMap<string, Pair>;
}

export class KeptFields {
  readonly #declarations: readonly Declaration[];
  readonly #format: PayloadFormat;
  readonly #byTask = new Map<string, Differences>();

  constructor(declarations: readonly Declaration[], format: PayloadFormat) {
    this.#declarations = declarations;
    this.#format = format;
  }

  told({ task, hash, schema, signalSchemas }: taskd.KeptSchemas): void {
    const own = this.#declarations.find(({ name }) => name === task);
    this.#byTask.delete(task);
    if (own === undefined || hash === '') return;
    const kept = new Map(Object.entries(parsed(signalSchemas) ?? {}));
    const bySignal = new Map<string, Pair>();
    for (const [name, ownSchema] of Object.entries(parsed(own.signalSchemas) ?? {})) {
      const pair = pairOf(ownSchema, kept.get(name));
      if (pair !== undefined) bySignal.set(name, pair);
    }
    this.#byTask.set(task, { hash, ofArguments: pairOf(parsed(own.schema), parsed(schema)), bySignal });
  }

  /** Call this when a session ends. The next session gets the schemas again. */
  clear(): void {
    this.#byTask.clear();
  }

  concerns({ processorName }: Attempt): boolean {
    return this.#byTask.size > 0 && this.#byTask.has(processorName);
  }

  /** Without `name`: true if the schema of any signal differs. */
  concernsSignal({ processorName }: Attempt, name?: string): boolean {
    const bySignal = this.#byTask.size > 0 ? this.#byTask.get(processorName)?.bySignal : undefined;
    return bySignal !== undefined && (name === undefined ? bySignal.size > 0 : bySignal.has(name));
  }

  inArguments({ processorName, storedArguments }: Attempt): DroppedField | undefined {
    const task = this.#byTask.get(processorName);
    const field = this.#find(task?.ofArguments, storedArguments);
    return field === undefined ? undefined : { hash: task!.hash, field };
  }

  inSignal({ processorName }: Attempt, signal: string, payload: Uint8Array): DroppedField | undefined {
    const task = this.#byTask.get(processorName);
    const field = this.#find(task?.bySignal.get(signal), payload);
    return field === undefined ? undefined : { hash: task!.hash, field, signal };
  }

  #find(pair: Pair | undefined, payload: Uint8Array | string): string | undefined {
    if (pair === undefined) return undefined;
    const bytes = typeof payload === 'string' ? Buffer.from(payload) : payload;
    try {
      // The schemas describe the JSON, and not the restored types.
      const value = isJson(this.#format)
        ? parsePayload(payloadText(bytes), '')
        : decodePayload(bytes, '', this.#format);
      return droppedField(value, ...pair);
    } catch {
      // The processor reports a value that can't be decoded.
      return undefined;
    }
  }
}

const parsed = (text: string | null | undefined): object | undefined => (text ? JSON.parse(text) : undefined);

function pairOf(own: unknown, kept: unknown): Pair | undefined {
  return own == null || kept == null || JSON.stringify(own) === JSON.stringify(kept) ? undefined : [own, kept];
}
