import type { ServerResponse } from 'node:http';

/** The default reason of an abort, made once: it would otherwise cost a stack trace for each request. */
const responseClosed: unknown = AbortSignal.abort().reason;

/** Tells when the caller no longer waits for an answer. Most requests never ask, so the signal is made on demand. */
export class Departure {
  readonly #response: ServerResponse;
  #controller: AbortController | undefined;

  constructor(response: ServerResponse) {
    this.#response = response;
  }

  get signal(): AbortSignal {
    return this.#made().signal;
  }

  abort(): void {
    this.#made().abort();
  }

  #made(): AbortController {
    if (this.#controller !== undefined) return this.#controller;
    const controller = new AbortController();
    if (this.#response.destroyed) controller.abort(responseClosed);
    else this.#response.on('close', () => controller.abort(responseClosed));
    this.#controller = controller;
    return controller;
  }
}
