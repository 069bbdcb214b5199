/**
 * Base class of the contexts that are passed to processors and handlers. `signal` is a getter for `source.signal`,
 * which lets the source create the signal lazily. Pass a context through `copyable` before users' code gets it.
 */
export class SignalContext {
  readonly #source: { readonly signal: AbortSignal };

  constructor(source: { readonly signal: AbortSignal }) {
    this.#source = source;
  }

  get signal(): AbortSignal {
    return this.#source.signal;
  }
}

/**
 * Returns a view of `context` whose copies, such as `{ ...context }`, also have `signal`.
 *
 * A copy gets only own properties. Defining an own getter on every context would cost about 3% of the runs per second.
 * So the view defines it only when code first asks for the own properties.
 */
export function copyable<C extends SignalContext>(context: C): C {
  return new Proxy<C>(context, traps);
}

const traps: ProxyHandler<SignalContext> = {
  // Getters must be called on the context itself, because the proxy has no private fields.
  get: (context, name) => context[name as keyof SignalContext],
  ownKeys: (context) => Reflect.ownKeys(withOwnSignal(context)),
  getOwnPropertyDescriptor: (context, name) => Reflect.getOwnPropertyDescriptor(withOwnSignal(context), name),
  preventExtensions: (context) => Reflect.preventExtensions(withOwnSignal(context)),
};

const ownSignal: PropertyDescriptor = {
  ...Object.getOwnPropertyDescriptor(SignalContext.prototype, 'signal'),
  enumerable: true,
};

function withOwnSignal(context: SignalContext): SignalContext {
  return Object.hasOwn(context, 'signal') ? context : Object.defineProperty(context, 'signal', ownSignal);
}
