import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { setTimeout as elapse } from 'node:timers/promises';
import { jsonChunks } from '../../text/raw-json.js';
import type { AnswerWriter } from './answer-writer.js';
import { draining, HttpProblem, problemOf } from './problems.js';
import { hasStandIn } from './stand-ins.js';

const streamsMax = 100;
const checkMs = 1_000;
/** Keep-alive interval. Proxies close connections that are idle for about a minute. */
const aliveMs = 15_000;
/** Without `X-Accel-Buffering`, nginx holds events back until its buffer is full. */
const streamHeaders = { 'content-type': 'text/event-stream', 'cache-control': 'no-store', 'x-accel-buffering': 'no' };

export interface ServerEvent {
  readonly name: string;
  /** A client that reconnects sends the last id as `Last-Event-ID`. */
  readonly id?: string;
  readonly data: unknown;
}

/** Answers with server-sent events. The cluster is polled only while a client is connected. */
export class EventStreams {
  readonly #isDraining: () => boolean;
  #count = 0;

  /** `isDraining` tells whether the server is shutting down, which makes the sources of all streams fail. */
  constructor(isDraining: () => boolean) {
    this.#isDraining = isDraining;
  }

  /**
   * Calls `read` every second. Sends the first result as an event, and then each result that differs from the previous
   * one. Polling pauses while a slow client is still receiving the previous event. `gone` must be aborted when the
   * client disconnects; the promise then resolves.
   */
  async follow(response: ServerResponse, gone: AbortSignal, name: string, read: () => Promise<unknown>): Promise<void> {
    await this.#counted(gone, async () => {
      let before = jsonLine(await read());
      response.writeHead(200, streamHeaders);
      if (response.req.method === 'HEAD') return;
      await write(response, gone, eventText(name, before));
      for (let sentMs = Date.now(); ; ) {
        await elapse(checkMs, undefined, { signal: gone });
        const now = jsonLine(await read());
        if (now === before && Date.now() - sentMs < aliveMs) continue;
        await write(response, gone, now === before ? ':\n\n' : eventText(name, now));
        before = now;
        sentMs = Date.now();
      }
    });
  }

  /**
   * Sends the events of `open`, as fast as the client receives them. An error before the first event is thrown, so that
   * it gets a status. A later one is also sent, as the event `failed`.
   */
  async relay(
    response: ServerResponse,
    gone: AbortSignal,
    open: () => AsyncIterable<ServerEvent>,
    writer: AnswerWriter,
  ): Promise<void> {
    await this.#counted(gone, async () => {
      let alive: NodeJS.Timeout | undefined;
      try {
        for await (const { name, id, data } of open()) {
          if (!response.headersSent) response.writeHead(200, streamHeaders);
          if (response.req.method === 'HEAD') return;
          alive ??= setInterval(
            () => writer.isWriting || response.writableNeedDrain || response.write(':\n\n'),
            aliveMs,
          );
          const text = (id === undefined ? '' : `id: ${id}\n`) + eventText(name, jsonLine(data));
          await (hasStandIn(text) ? writer.write([text]) : write(response, gone, text));
        }
      } catch (cause) {
        const error = this.#isDraining() ? draining() : cause;
        const { code, message } = problemOf(error);
        if (response.headersSent && !gone.aborted) response.write(failedEvent(code, message));
        throw error;
      } finally {
        clearInterval(alive);
      }
    });
  }

  async #counted(gone: AbortSignal, stream: () => Promise<void>): Promise<void> {
    if (this.#count >= streamsMax) {
      throw new HttpProblem(429, 'BUSY', `this server already has ${streamsMax} event streams: close some`);
    }
    this.#count++;
    try {
      await stream();
    } catch (error) {
      if (!gone.aborted) throw error;
    } finally {
      this.#count--;
    }
  }
}

const eventText = (name: string, json: string): string => `event: ${name}\ndata: ${json}\n\n`;

/** The last event of a stream that ends with an error. */
export function failedEvent(code: string, message: string): string {
  return eventText('failed', jsonLine({ error: { code, message } }));
}

async function write(response: ServerResponse, gone: AbortSignal, text: string): Promise<void> {
  if (!response.write(text)) await once(response, 'drain', { signal: gone });
}

/** Events have no large payloads, and only those may contain line breaks. */
function jsonLine(value: unknown): string {
  return jsonChunks(value).join('');
}
