/**
 * What the reference shows instead of the types that exist only for the compiler. In these texts, `$0` and `$1` are the
 * type's arguments, and a name from the reference becomes a link.
 *
 * An alias that no entry point exports needs no entry here, unless it is conditional or mapped: its definition is shown
 * wherever it is used.
 */

const processors =
  'JsonProcessor | SchemaProcessor | FlowProcessor | BatchProcessor | ManagedProcessor | BytesProcessor';
const restart = '(args: A) => Promise<never>';
const waitFor = '(names: string | string[], options?: WaitOptions) => Promise<SignalMessage | undefined>';

/** These types get no section, even if they are exported. Each use of one is replaced. */
export const replacements: ReadonlyMap<string, string> = new Map([
  ['AnyClasses', 'any'],
  ['AnyProcessor', processors.replace(' | BatchProcessor', '')],
  ['AnySends', 'any'],
  ['AnySignals', 'any'],
  ['AnyTasks', 'any'],
  ['ArgsIfBatch', '$2'],
  ['Call', "(name: string, run: ChildRun) => Promise<T[P]['result']>"],
  ['CheckedSends', '{ output?; status?; replies? }'],
  ['DateLike', 'Date'],
  ['DurationLike', 'Temporal.Duration'],
  ['IfBatch', '$2'],
  ['InstancesOf', 'L'],
  ['InstantLike', 'Temporal.Instant | Temporal.ZonedDateTime'],
  ['JobChangeFor', 'JobChange'],
  ['NoInfer', '$0'],
  ['OutputOf', "$0[$1]['output']"],
  ['PlainDateLike', 'Temporal.PlainDate'],
  ['ProcessorName', 'P'],
  ['ReceivedFrom', '$1'],
  ['ReceivedValue', '$1'],
  ['ReceivingId', 'RunId<$0>'],
  ['ResultValue', '$0'],
  ['ScheduleArguments', '$0'],
  ['Sent', '$0[$1]'],
  ['SignalArguments', '[value: $0, options?: $1]'],
  ['StepValue', 'Json<$0>'],
  ['SubmissionFor', 'Submission'],
  ['TaskArguments', '[args: $0, options?: $1]'],
  ['TaskRun', '(args: $0, context: TaskContext) => $1 | Promise<$1>'],
  ['TaskValue', 'Json<$0>'],
  ['Uint8Array', 'Uint8Array'],
  ['ValueOf', "$0[$1]['result']"],
  ['Watched', '$2'],
  ['WithHints', '$0'],
  ['WithStatus', '$0'],
  ['WithoutSteps', '$0'],
  ['WorkFor', '$0'],
]);

/** These interfaces only contribute fields to another type. They get no section: their fields are shown in place. */
export const fragments: ReadonlySet<string> = new Set(['ByHand', 'PartFields']);

/** Simpler definitions for aliases and properties that users do need. With '', the description stands alone. */
export const definitions: ReadonlyMap<string, string> = new Map([
  ['AppEvent.run', "SucceededRun<T[P]['result']> | UnsuccessfulRun"],
  ['DeclaredTask.~task', 'object'],
  ['ErrorCode', ''],
  ['TaskContext.restart', restart],
  ['TaskContext.waitFor', waitFor],
  ['Json', ''],
  ['ProcessorOf', `${processors} | FileProcessor`],
  ['Processors', '{ [name: string]: ProcessorOf }'],
  ['Retry', ''],
  ['RunId', 'string'],
  ['RunIdOf', 'string'],
  ['SignalInputs', ''],
  ['SignalMessage.reply', '(value: P) => Promise<void>'],
  ['SignalOutputs', ''],
  ['StandardSchema.~standard', 'object'],
  ['TaskJobChange', 'JobChange & TaskReferences & { processor: DeclaredTask<A>; arguments?: A | null }'],
  ['TaskJobDefinition', 'JobDefinition & TaskReferences & { processor: DeclaredTask<A>; arguments?: A }'],
  ['TaskMap', '{ [processor: string]: Task }'],
  ['TaskOf.args', 'the input of S'],
  ['TaskOf.parsed', 'the output of S'],
  ['TaskWorkerOptions.processors', 'Processors<T>'],
  ['TaskRunId', 'string'],
  ['TopicChange', 'Partial<TopicConfig> & { partitions?: number }'],
  ['WithCodec', ''],
  ['WorkerOptions.processors', 'Processors<T>'],
  ['WorkerTask.isBatch', 'boolean'],
]);
