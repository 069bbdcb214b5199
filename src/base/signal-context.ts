/**
 * The base of the contexts that processors and handlers get. Reading `signal` reads that of `source`, which may create
 * it only then. It is an own property, because `{ ...context }` leaves out the getters of a class.
 */
export class SignalContext {
  declare readonly signal: AbortSignal;
  readonly #source: { readonly signal: AbortSignal };

  /** All contexts share one getter. With a getter for each, V8 would store them as dictionaries. */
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
