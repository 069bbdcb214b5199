/** Sends a run's events to a browser from the user's own web server. */
import { checkSignal, onAbort } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import type { ReceivedValue, ReceivingId, Watched } from '../../model/task-sends.js';
import type { OutputOf, ProcessorName, TaskMap, ValueOf } from '../../model/tasks.js';
import { noClasses } from '../../model/values/classes.js';
import { type LossRules, toJson } from '../../model/values/to-json.js';
import { StderrLogger } from '../../runtime/node/stderr-logger.js';
import { checkWatchValues, type WatchStart } from '../jobs/run-output.js';
import { cursorOf, type RunEvent } from '../jobs/run-watch.js';
import type { Runs } from '../jobs/runs.js';
import {
  errorEvent,
  eventText,
  idText,
  isTemporary,
  keepAlive,
  keptAlive,
  streamHeaders,
} from './server-sent-events.js';
import { hangUpAt, type RunEventsHttpResponse, type RunEventsReply, replyWith, writeTo } from './web-responses.js';

/** Options of `sendRunEvents` and `runEventsResponse`. */
export interface RunEventsOptions<R = unknown, V = unknown> {
  /**
   * Returns what the browser gets of an event, which is sent as JSON. Return undefined to skip the event; `end` is then
   * sent with null. By default the browser gets no arguments, results, errors or log lines, but only:
   * - `output`: `{ value, passage }`, and with `children` also `runId`
   * - `discard`: `{ passage }`, likewise
   * - `expired`: `{}`, likewise
   * - `progress`: `{ progress }`
   * - `state` and `end`: `{ state }`
   */
  readonly data?: ((event: RunEvent<R, V>) => unknown) | undefined;
  /** As in `runs.watch`. A browser that reconnects goes on where it was. */
  readonly from?: WatchStart | undefined;
  /** As in `runs.watch`. The browser gets the output of all descendants that your client may see. */
  readonly children?: boolean | undefined;
  /**
   * Abort this when your web server shuts down, which would otherwise wait until the run has ended. The stream ends with
   * `interrupted`, so the browser connects again. `sendRunEvents` also closes the connection.
   */
  readonly signal?: AbortSignal | undefined;
}
const forBrowsers: LossRules = { marksLost: true, marksPromises: false, omitsStacks: true };
const optionNames: OptionNames<RunEventsOptions> = { data: true, from: true, children: true, signal: true };

/**
 * Answers a request of `node:http`, Express or Fastify with a run's events, as server-sent events. First check that the
 * user may see the run. Resolves when the run has ended or the browser has left. A browser that reconnects gets only the
 * output that it hasn't seen.
 *
 * The last event is `end`, or else one with `{ error: { code } }`: `interrupted` if the browser should connect again,
 * as after `client.close()`, and `failed` if that wouldn't help, as for an unknown run. Rejects only for invalid
 * arguments. An error of `data` or of your codec is sent as INTERNAL, and logged to standard error.
 */
export async function sendRunEvents<
  T extends TaskMap<T>,
  P extends ProcessorName<T> = never,
  D = unknown,
  C extends boolean | undefined = undefined,
>(
  client: { readonly runs: Runs<T> },
  id: ReceivingId<P, D>,
  request: { readonly method?: string | undefined; readonly headers: Readonly<Record<string, unknown>> },
  response: RunEventsHttpResponse | RunEventsReply,
  options: RunEventsOptions<ReceivedValue<D, ValueOf<T, P>>, Watched<D, C, OutputOf<T, P>>> & {
    readonly children?: C;
  } = {},
): Promise<void> {
  const raw =
    typeof (response as RunEventsHttpResponse)?.writeHead === 'function'
      ? (response as RunEventsHttpResponse)
      : (response as RunEventsReply)?.raw;
  if (typeof raw?.writeHead !== 'function') {
    throw invalid(
      'sendRunEvents needs a response of node:http or a reply of Fastify: for a web Request, use runEventsResponse',
    );
  }
  const gone = new AbortController();
  const after = request.headers['last-event-id']?.toString();
  const texts = open('sendRunEvents', client, id, after, gone.signal, options);
  if (raw.destroyed) return;
  raw.on('close', () => gone.abort());
  hangUpAt(options.signal, raw, gone.signal);
  const body = request.method === 'HEAD' ? [] : texts;
  await (raw === response ? writeTo(raw, body, gone.signal) : replyWith(response as RunEventsReply, body, gone.signal));
}

/** Like `sendRunEvents`, for servers that take a web `Request` and return a `Response`: Next.js, Hono, Bun or Deno. */
export function runEventsResponse<
  T extends TaskMap<T>,
  P extends ProcessorName<T> = never,
  D = unknown,
  C extends boolean | undefined = undefined,
>(
  client: { readonly runs: Runs<T> },
  id: ReceivingId<P, D>,
  request: Request,
  options: RunEventsOptions<ReceivedValue<D, ValueOf<T, P>>, Watched<D, C, OutputOf<T, P>>> & {
    readonly children?: C;
  } = {},
): Response {
  if (typeof request?.headers?.get !== 'function') {
    throw invalid('runEventsResponse needs a web Request: for node:http, Express or Fastify, use sendRunEvents');
  }
  const gone = new AbortController();
  const texts = open('runEventsResponse', client, id, request.headers.get('last-event-id'), gone.signal, options);
  if (request.method === 'HEAD') return new Response(null, { headers: streamHeaders });
  // When the browser leaves, some servers abort the request, and others cancel the body.
  if (request.signal.aborted) gone.abort();
  else onAbort(request.signal, () => gone.abort());
  const encoder = new TextEncoder();
  let isCancelled = false;
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await texts.next();
      if (isCancelled) return;
      // Reading the request here also keeps it alive. Once it is collected, its signal follows no other signal.
      if (done || request.signal.aborted) controller.close();
      else controller.enqueue(encoder.encode(value));
    },
    cancel() {
      isCancelled = true;
      gone.abort();
    },
  });
  return new Response(body, { headers: streamHeaders });
}

/** Checks the arguments, and returns the stream's text. The watch begins only when that is read. */
function open<T extends TaskMap<T>, R, V>(
  what: string,
  client: { readonly runs: Runs<T> },
  id: string,
  after: string | null | undefined,
  gone: AbortSignal,
  options: RunEventsOptions<R, V>,
): AsyncGenerator<string, void> {
  if (typeof client?.runs?.watch !== 'function') throw invalid(`${what} has no client: give a TaskdClient first`);
  checkOptions(options, what, optionNames);
  checkWatchValues(options, what);
  const { data = publicData, from, children, signal: shutdown } = options;
  if (shutdown?.aborted !== true) checkSignal(shutdown);
  if (typeof data !== 'function') throw invalid(`${what}: data is no function: give one such as (event) => event.type`);

  async function* texts(): AsyncGenerator<string, void> {
    // Servers send the headers only with the first bytes, and the watch waits while taskd is down.
    yield keepAlive;
    const stop = new AbortController();
    const { signal } = stop;
    const forget = [gone, shutdown].map((each) => onAbort(each, () => stop.abort()));
    try {
      if (gone.aborted || shutdown?.aborted) stop.abort();
      signal.throwIfAborted();
      for await (const event of client.runs.watch(id, { after: after || undefined, from, children, signal })) {
        const shown = await data(event as RunEvent<R, V>);
        if (shown === undefined && event.type !== 'end') {
          // Without an id, a browser that reconnects would begin anew at `from`, and miss the values in between.
          if (event.type === 'state' && event.after !== undefined) yield idText(event.after);
          continue;
        }
        const { json } = toJson(shown, 'the data of an event', noClasses.takingJson, forBrowsers);
        yield eventText(event.type, json, cursorOf(event));
      }
    } catch (thrown) {
      if (gone.aborted) return;
      const error = signal.aborted ? new TaskdError(ErrorCode.CANCELLED, 'the web server is shutting down') : thrown;
      if (!isTaskdError(error)) new StderrLogger().error({ error, runId: id }, `${what} could not send an event`);
      // The message can name servers, so it is not for the browser.
      const code = isTaskdError(error) ? error.codeName : 'INTERNAL';
      yield errorEvent(isTemporary(error) ? 'interrupted' : 'failed', { code });
    } finally {
      for (const each of forget) each();
    }
  }
  return keptAlive(texts());
}

function publicData(event: RunEvent): unknown {
  const origin = 'runId' in event ? { runId: event.runId } : undefined;
  if (event.type === 'output') return { value: event.value, passage: event.passage, ...origin };
  if (event.type === 'discard') return { passage: event.passage, ...origin };
  if (event.type === 'expired') return { ...origin };
  if (event.type === 'progress') return { progress: event.progress };
  return event.type === 'log' ? undefined : { state: event.run.state };
}
