/** The published types take a `Temporal` value for each option whose name ends in `Ms`, and return numbers. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '../support/tap.js';
import { makeProject, typeCheck } from '../support/typescript-project.js';

/** The compiler's error names each option that lacks the type, because it isn't `never`. */
const program = `
import type * as client from 'taskd/client';
import type * as discovery from 'taskd/discovery';
import type * as outbox from 'taskd/outbox';
import type * as testing from 'taskd/testing';
import type * as worker from 'taskd/worker';

type Takes<V> = Temporal.Duration extends V ? true : Temporal.Instant | Temporal.ZonedDateTime extends V ? true : false;
type Lacks<K, V> = [V] extends [undefined | null] ? never : Takes<V extends readonly (infer I)[] ? I : V> extends true ? never : K;
/** These hold a processor's data or a clock, and no options. */
type Data = 'after' | 'arguments' | 'runtime' | 'value';

type InOptions<T, Depth extends unknown[]> = Depth extends [unknown, ...infer Deeper]
  ? T extends Function | Uint8Array | AbortSignal ? never
  : T extends readonly (infer Item)[] ? InOptions<Item, Deeper>
  : T extends object
    ? { [K in keyof T]-?: K extends Data ? never
        : K extends \`\${string}Ms\` | \`\${string}MsMax\` ? Lacks<K, T[K]> : InOptions<T[K], Deeper> }[keyof T]
    : never
  : never;
type Inside<T> = InOptions<T, [1, 2, 3, 4]>;
type InCall<F> = F extends (...args: infer A) => unknown ? Inside<A[number]> : never;
type InMethods<C, Except = never> = { [K in Exclude<keyof C, Except>]: InCall<C[K]> }[Exclude<keyof C, Except>];
type Client = client.TaskdClient;

declare const lacking:
  | { [K in keyof Client]: InCall<Client[K]> | InMethods<Client[K]> }[keyof Client]
  | InMethods<ReturnType<Client['producer']>>
  | InMethods<ReturnType<Client['consumer']>>
  | InMethods<worker.Worker>
  | InMethods<worker.TaskContext>
  | InMethods<discovery.Discovery>
  | InMethods<outbox.Outbox>
  | InMethods<typeof testing>
  | Inside<client.ClientOptions | client.Submission | client.JobDefinition | client.JobChange | client.RunConditions>
  | Inside<worker.WorkerOptions | worker.TaskOptions | worker.StepOptions | worker.WaitOptions | worker.ChildRun>
  | Inside<discovery.BalancerOptions | testing.AttemptOptions>;
export const none: never = lacking;
export const found: Inside<{ retry?: { waitMs?: number } }> = 'waitMs';

declare const [job, context, server, run]: [client.Job, worker.TaskContext, testing.TestServer, testing.TestRun];
export const numbers: (number | undefined)[] = [job.everyMs, job.startMs, job.startWithinMs, job.rate?.perMs];
const hour = Temporal.Duration.from('PT1H');
await Promise.all([context.sleep('a', hour), context.sleep('b', Temporal.Now.instant())]);
await Promise.all([server.advance(hour), run.advance(hour)]);
// @ts-expect-error it has no zone
await context.sleep('c', Temporal.Now.plainDateTimeISO());
// @ts-expect-error a time is no duration
await server.advance(Temporal.Now.instant());
`;

t.test('each option for a time or a duration takes a Temporal value', async (t) => {
  const { folder, remove } = makeProject();
  t.teardown(remove);
  writeFileSync(join(folder, 'options.mts'), program);
  t.equal(typeCheck(folder, ['options.mts'], { lib: ['ESNext'], noErrorTruncation: true }), '');
});
