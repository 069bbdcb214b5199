/**
 * Base class of the contexts that are passed to processors and handlers. `signal` is a getter for `source.signal`,
 * which lets the source create the signal lazily. The getter is defined on each instance rather than on the prototype,
 * so that a copy made with `{ ...context }` also has `signal`.
 */
export class SignalContext {
  declare readonly signal: AbortSignal;
  readonly #source: { readonly signal: AbortSignal };

  /** All contexts share one getter function. Separate functions would put the contexts in V8's slow dictionary mode. */
  static readonly #property: PropertyDescriptor = {
    enumerable: true,
    get(this: SignalContext): AbortSignal {
      return this.#source.signal;
    },
  };

  constructor(source: { readonly signal: AbortSignal }) {
    this.#source = source;
    Object.defineProperty(this, 'signal', SignalContext.#property);
  }
}
