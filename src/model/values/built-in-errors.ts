/** The classes of errors that arrive as such without being listed. */

const plainClasses = [Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

const makers = new Map<unknown, (message: string, name: string) => Error>([
  ...plainClasses.map((made) => [made.name, (message: string) => new made(message)] as const),
  ['AggregateError', (message) => new AggregateError([], message)],
  ['SuppressedError', (message) => new SuppressedError(undefined, undefined, message)],
  ['DOMException', (message, name) => new DOMException(message, name)],
]);

/** The name of the nearest built-in class of `error`, which may come from another realm. */
export function builtInClassOf(error: object): string {
  let prototype: object | null = Object.getPrototypeOf(error);
  while (prototype !== null && !makers.has(prototype.constructor?.name)) prototype = Object.getPrototypeOf(prototype);
  return prototype?.constructor.name ?? 'Error';
}

/** Returns a new error of that built-in class, or an `Error` if there is no such class. */
export function builtInError(className: unknown, message: string, name: string): Error {
  return makers.get(className)?.(message, name) ?? new Error(message);
}

/** The fields of an error that travel although they are not enumerable. */
export const mainErrorFields: readonly string[] = ['name', 'message', 'stack', 'cause', 'errors'];
