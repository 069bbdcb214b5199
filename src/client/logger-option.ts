import { invalid } from '../base/errors.js';
import { loggedText } from '../base/logged-error.js';
import type { Logger } from '../base/logger.js';
import { shown } from '../base/options.js';
import { nodeRuntime } from '../runtime/node/node-runtime.js';
import { StderrLogger } from '../runtime/node/stderr-logger.js';
import type { Runtime } from '../runtime/runtime.js';

/** Any logger with these four functions, such as pino, winston or the console. */
export interface AnyLogger {
  // biome-ignore-start lint/suspicious/noExplicitAny: each logger declares its own parameters
  /** Gets details that only help to find a fault. */
  debug(...line: any[]): unknown;
  /** Gets normal events that need no action. */
  info(...line: any[]): unknown;
  /** Gets problems that taskd works around or retries. */
  warn(...line: any[]): unknown;
  /** Gets failures that may need your attention. */
  error(...line: any[]): unknown;
  // biome-ignore-end lint/suspicious/noExplicitAny: see above
}

const levels = ['debug', 'info', 'warn', 'error'] as const;

/** Returns `options.runtime`, defaulting to the Node.js runtime. Sends its logs to `options.logger`, if set. */
export function runtimeOf(options: { readonly runtime?: Runtime; readonly logger?: AnyLogger }): Runtime {
  const { runtime, logger } = options;
  if (logger === undefined) return runtime ?? nodeRuntime(new StderrLogger());
  const adapted = new AdaptedLogger(checkLogger(logger), {});
  return runtime === undefined ? nodeRuntime(adapted) : { ...runtime, logger: adapted };
}

function checkLogger(logger: unknown): AnyLogger {
  const given = (logger ?? {}) as Partial<AnyLogger>;
  const missing = levels.find((level) => typeof given[level] !== 'function');
  if (missing === undefined) return given as AnyLogger;
  const remedy = 'give a pino or winston logger, console, or an object with debug, info, warn and error';
  throw invalid(`logger is ${shown(logger)}, which has no ${missing}() method: ${remedy}`);
}

/**
 * Writes taskd's log lines to the application's own logger. pino and bunyan expect the fields first, while winston and
 * the console expect the message first. A logger with a `child` method but no `log` method is taken to be pino or
 * bunyan.
 */
class AdaptedLogger implements Logger {
  readonly #logger: AnyLogger;
  readonly #bindings: object;
  readonly #isFieldsFirst: boolean;

  constructor(logger: AnyLogger, bindings: object) {
    this.#logger = logger;
    this.#bindings = bindings;
    const { child, log } = logger as { child?: unknown; log?: unknown };
    this.#isFieldsFirst = typeof child === 'function' && typeof log !== 'function';
  }

  debug(fields: object, message: string): void {
    this.#write('debug', fields, message);
  }

  info(fields: object, message: string): void {
    this.#write('info', fields, message);
  }

  warn(fields: object, message: string): void {
    this.#write('warn', fields, message);
  }

  error(fields: object, message: string): void {
    this.#write('error', fields, message);
  }

  child(bindings: object): Logger {
    return new AdaptedLogger(this.#logger, { ...this.#bindings, ...bindings });
  }

  #write(level: (typeof levels)[number], fields: object, message: string): void {
    const all: { error?: unknown; reason?: unknown } = { ...this.#bindings, ...fields };
    try {
      // Many loggers print neither the message nor the causes of an error in this field.
      if (all.error instanceof Error) all.reason ??= loggedText(all.error);
      if (this.#isFieldsFirst) this.#logger[level](all, message);
      else this.#logger[level](`taskd: ${message}`, all);
    } catch {
      // An error in the logger must not break a run or a connection.
    }
  }
}
