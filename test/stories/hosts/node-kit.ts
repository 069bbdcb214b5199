/** Plays stories with `runProcessor`. */
import { type MailboxOutcome, runProcessor } from '../../../src/worker/testing.js';
import type { FlowContext } from '../../../src/worker/worker.js';
import { poll } from '../../support/poll.js';
import type { Ending, Host, Play } from '../check.js';
import { Notes } from '../notes.js';
import { type Event, hourMs, type Script } from '../story.js';
import flow, { processorOptions } from './flow.js';

export const nodeKit: Host = (plays) => Promise.all(plays.map(play));

async function play({ story, script }: Play): Promise<Ending> {
  const notes = new Notes(script.notes);
  const cancel = new AbortController();
  const happen = (isDue: (event: Event) => boolean): void => {
    for (const [index, event] of script.events.entries()) {
      if (!isDue(event) || notes.count('happened', index) > 0) continue;
      if ('cancel' in event) cancel.abort();
      notes.add('happened', index);
    }
  };
  const run = (args: Script, context: FlowContext): Promise<unknown> => {
    context.defer(() => happen((event) => 'waitingAt' in event && notes.count('reached', event.waitingAt) > 0));
    return flow(args, context);
  };
  const signals = script.events.flatMap((event, index) => {
    if (!('signal' in event && 'hour' in event)) return [];
    notes.add('happened', index);
    return { name: event.signal, value: event.value ?? event.signal, afterMs: event.hour * hourMs };
  });
  let hasEnded = false;
  const watching = poll(() => {
    happen((event) => 'during' in event && notes.count('did', event.during) > 0);
    return hasEnded;
  });
  let shown: { value: unknown; passage: number }[] = [];
  const log: string[] = [];
  const processor = story.option === undefined ? run : { run, ...processorOptions[story.option] };
  const ended = await runProcessor(processor, script, {
    signals,
    attemptsMax: 1,
    finishWithinMs: story.finishHours && story.finishHours * hourMs,
    children: { flow },
    cancel: cancel.signal,
    onLog: (text) => log.push(text),
    onOutput: (value, { passage }) => shown.push({ value, passage }),
    onDiscard: (passage) => (shown = shown.filter((each) => each.passage !== passage)),
  }).catch((error: unknown) => ({ outcome: 'rejected' as const, error }));
  hasEnded = true;
  await watching;
  const state = ended.outcome === 'failed' ? 'DEAD' : ended.outcome.toUpperCase().replace('-', '_');
  const outcome = ended.outcome === 'succeeded' ? { result: ended.value } : { error: String(ended.error) };
  const { status, unreadSignals = 0, restarts = 0, replies: given = [] } = ended as MailboxOutcome;
  const replies = script.events
    .filter((event) => 'signal' in event && 'hour' in event)
    .flatMap((event, index) => ('asks' in event ? [given.find(({ signal }) => signal === index)?.value ?? null] : []));
  const isUndoIncomplete = 'isUndoIncomplete' in ended && ended.isUndoIncomplete;
  return {
    state,
    isUndoIncomplete,
    attempt: 1,
    ...outcome,
    status,
    unreadSignals,
    restarts,
    replies,
    output: shown.map(({ value }) => value),
    log,
  };
}
