/** Divides the reference of taskd/client by subject, because one page would be too long to read. */

export interface Subject {
  readonly file: string;
  readonly title: string;
  readonly introduction: string;
  /** Matches the names of the page's declarations. */
  readonly names: RegExp;
}

/** The first match decides. A name without a match stays in client.md. */
export const clientSubjects: readonly Subject[] = [
  {
    file: 'client-submitting.md',
    title: 'Client: submitting runs',
    introduction: 'All options of a new run are in [`Submission`](#submission).',
    names: /^(Submi|Run(Options|Policy|Settings)$|MapOptions|Debounce|Rate$|Retention|Strategy|Work$)/,
  },
  {
    file: 'client-run-fields.md',
    title: 'Client: the fields of a run',
    introduction: 'Begin with [`Run`](#run). The other types of runs add fields to it, or narrow its state.',
    names:
      /^((Ended|Succeeded|Unsuccessful)?Run$|Run(State|WithValue)$|AwaitedSignal|FinalState|Past|Reason|Part(Of|Counts))/,
  },
  {
    file: 'client-search.md',
    title: 'Client: searching and counting runs',
    introduction: 'The conditions are in [`RunSearch`](#runsearch). The methods are in [`Runs`](client-runs.md#runs).',
    names: /^(Run(Conditions|Count|Filter|Search|Selector)|Count|Failure|FoundRun|History|Label|ListOptions)/,
  },
  {
    file: 'client-errors.md',
    title: 'Client: errors',
    introduction: 'Begin with [`TaskdError`](#taskderror). A run that did not succeed is a [`RunFailed`](#runfailed).',
    names: /Error|^Retry$|^RunFailed$|^AskRejected$|^SubmitManyFailed$/,
  },
  {
    file: 'client-runs.md',
    title: 'Client: managing runs',
    introduction: 'Begin with [`Runs`](#runs), [`DeadLetters`](#deadletters) or [`Bulk`](#bulk).',
    names:
      /^(Run|Bulk|DeadLetters|Keyed|Part$|Parts|Repl(ay|yOptions)|Result|Selection|(Sent|Task)?Signal|Watch|Wiped)|[rR]unEvents/,
  },
  {
    file: 'client-jobs.md',
    title: 'Client: jobs and calendars',
    introduction: 'Begin with [`Jobs`](#jobs). The settings of a job are in [`JobDefinition`](#jobdefinition).',
    names: /^(Job(s|Action|Definition|Dialect|Labels|Policy|Reference|Search|Selector)|Apply|Calendar|Dialect|Sync)/,
  },
  {
    file: 'client-job-fields.md',
    title: 'Client: stored jobs and their changes',
    introduction: 'The server returns a [`Job`](#job). An update takes a [`JobChange`](#jobchange).',
    names: /^(Job|RecentRun|Skip)/,
  },
  {
    file: 'client-apps.md',
    title: 'Client: apps, their tasks and their statistics',
    introduction: 'Begin with [`Apps`](#apps) or [`Tasks`](#tasks).',
    names:
      /^(App|AttachedWorker|Blocker|Chart|HeldBack|Pause|Percentiles|Processor|RemoveApp|DeclaredSettings|Task(s$|Info|List|Worker))/,
  },
  {
    file: 'client-budgets.md',
    title: 'Client: budgets',
    introduction: 'Begin with [`Budgets`](#budgets).',
    names: /^(Budget|Costs)/,
  },
  {
    file: 'client-artifacts.md',
    title: 'Client: artifacts',
    introduction: 'Begin with [`Artifacts`](#artifacts).',
    names: /Artifact|^(Cache|Keep|Range)Options/,
  },
  {
    file: 'client-alarms.md',
    title: 'Client: problems, alarms and the audit trail',
    introduction: 'Begin with [`Problems`](#problems), [`Alarms`](#alarms) or [`Audit`](#audit).',
    names: /^(Problem|Alarm|Audit)/,
  },
  {
    file: 'client-consumers.md',
    title: 'Client: consumers and groups',
    introduction: 'Begin with [`ConsumerOptions`](#consumeroptions) and [`Consumer`](#consumer).',
    names: /^(Consumer|Batch|BlockingRecord|Dead|Group|Handl|LostData|Offset|Position|RecordHandler)/,
  },
  {
    file: 'client-topics.md',
    title: 'Client: topics and producers',
    introduction: 'Begin with [`Topics`](#topics) or [`TopicProducer`](#topicproducer).',
    names: /Topic|^(Delivered|OutgoingRecord|Partition|Producer|RecordHeaders)/,
  },
];
