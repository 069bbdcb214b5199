import { createRequire } from 'node:module';
import pino from 'pino';
import type * as Pretty from 'pino-pretty';
import { loggedError } from '../../base/logged-error.js';
import { LogOutput } from '../../runtime/node/log-output.js';
import type { Environment } from '../../runtime/process.js';
import type { LogSettings } from '../hosting/config.js';

/**
 * Creates a daemon's logger. It writes to standard output, as lines of JSON or as human-readable text. If the program
 * that reads this output stalls or exits, taskd keeps running and drops log lines.
 */
export function openLog(
  { logLevel, logFormat }: LogSettings,
  { NO_COLOR, TERM }: Environment = process.env,
): pino.Logger {
  const isTerminal = process.stdout.isTTY === true;
  const colorize = isTerminal && !NO_COLOR && TERM !== 'dumb';
  const options: pino.LoggerOptions = {
    level: logLevel,
    base: null,
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: (label) => ({ level: label }) },
    serializers: { error: loggedError },
  };
  const isPretty = logFormat === 'pretty' || (logFormat === 'auto' && isTerminal);
  const shown = isPretty ? prettyLines(colorize) : (line: string) => line;
  const output = new LogOutput();
  process.on('exit', () => output.flush());
  const log = pino(options, { write: (line) => output.write(shown(line)) });
  output.onDropped = (lines) => {
    log.warn({ lines }, 'lines of this log were dropped, because the program reading the log stalled');
  };
  return log;
}

/** Loads pino-pretty only if it is needed, because that delays the start. */
function prettyLines(colorize: boolean): (line: string) => string {
  const { prettyFactory }: typeof Pretty = createRequire(import.meta.url)('pino-pretty');
  return prettyFactory({ colorize, translateTime: 'SYS:HH:MM:ss.l' });
}
