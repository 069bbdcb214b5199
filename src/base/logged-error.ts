/** What a log shows of an error: its causes, but no secrets. */
import { isError, withoutCredentials, withoutUrlSecrets } from './credentials.js';
import { withoutTokens } from './secrets.js';
import { fieldOf } from './thrown.js';

const chainLengthMax = 8;
/** A longer message is cut if a cause follows it, so that the cause fits into a line of the log. */
const wrapperLengthMax = 600;

/** Where the messages of other libraries can have secrets. The first group of each pattern is kept. */
const secrets = [
  /(https?:\/\/[^\s?]{1,2000}\?)[^\s"')]+/g,
  /((?:password|pwd|secret|token|(?:api|access|secret|private|account)[_-]?key)=)(?:'[^']*'|"[^"]*"|[^\s;&]+)/gi,
  /(\bBearer |authorization: Basic )[\w.~+/=-]+/gi,
  // Drizzle lists the values of a failed statement.
  /(\nparams: ).*/s,
  // JSON.parse quotes its input.
  /(Unexpected token ).*(?= is not valid JSON)/s,
];

/** `error`, followed by its causes and by the members of each `AggregateError`. */
export function causeChain(error: unknown): unknown[] {
  const chain = new Set([error]);
  for (const each of chain) {
    const members = fieldOf(Object(each), 'errors');
    for (const next of [fieldOf(Object(each), 'cause'), members].flat()) {
      if (next != null && chain.size < chainLengthMax) chain.add(next);
    }
  }
  return [...chain];
}

/** The messages of an error and its causes. Leaves out a cause that an earlier message quotes. */
export function loggedText(error: unknown): string {
  const all = causeChain(error).map(messageOf);
  const messages = all.filter((message, at) => !all.slice(0, at).some((earlier) => earlier.includes(message)));
  const isCut = (message: string, at: number): boolean => at < messages.length - 1 && message.length > wrapperLengthMax;
  return messages.map((each, at) => (isCut(each, at) ? `${each.slice(0, wrapperLengthMax)}…` : each)).join(': ');
}

/**
 * Returns a copy of an error that any logger can print. Its message and stack include the causes, and are enumerable. It
 * has no fields that are objects, because these often hold a request or a connection. Other values are returned as they
 * are.
 */
export function loggedError(error: unknown): unknown {
  if (!isError(error)) return error;
  const fields = Object.keys(error)
    .map((key) => [key, fieldOf(error, key)] as const)
    .filter(([, value]) => Object(value) !== value)
    .map(([key, value]) => [key, withoutCredentials(key, typeof value === 'string' ? withoutSecrets(value) : value)]);
  const stack = causeChain(error).filter(isError).map(stackOf).join('\ncaused by: ');
  const copy = new Error();
  delete copy.stack;
  return Object.assign(copy, Object.fromEntries(fields), {
    type: error.constructor.name,
    message: loggedText(error),
    stack,
  });
}

function stackOf(error: Error): string {
  const frames = String(fieldOf(error, 'stack')).match(/^ +at .*/gm) ?? [];
  return [`${fieldOf(error, 'name')}: ${messageOf(error)}`, ...frames].join('\n');
}

function messageOf(error: unknown): string {
  if (Object(error) !== error) return withoutSecrets(String(error));
  const texts = ['message', 'code', 'name'].map((key) => fieldOf(error as object, key));
  return withoutSecrets(String(texts.find((text) => typeof text === 'string' && text !== '') ?? 'an object'));
}

function withoutSecrets(text: string): string {
  return secrets.reduce((rest, secret) => rest.replace(secret, '$1…'), withoutUrlSecrets(withoutTokens(text)));
}
