import { ErrorCode, isTaskdError } from '../base/errors.js';
import { FileError } from '../runtime/files.js';
import { NetError } from '../runtime/net.js';
import type { DaemonConfig } from './config.js';
import { ExitCode } from './exit-codes.js';
import { CertificateError } from './security/own-certificate.js';

/** A failed start. `line` states the cause and how to fix it. */
export interface StartFailure {
  readonly line: string;
  readonly exitCode: ExitCode;
}

/** The admin port can't be used. `cause` is the error of the operating system. */
export class AdminPortError extends Error {
  override readonly name = 'AdminPortError';
}

/** `--zero-copy=on` was given, but zero-copy does not work here. The message says why. */
export class ZeroCopyError extends Error {
  override readonly name = 'ZeroCopyError';
}

export function explainStart(error: unknown, config: DaemonConfig): StartFailure {
  const { listen } = config;
  if (error instanceof AdminPortError) {
    const remedy = 'choose another one with --admin-port or --admin-listen, or --admin-port 0 for none';
    return { exitCode: ExitCode.ADDRESS, line: `${error.message}: ${systemCode(error.cause)}; ${remedy}` };
  }
  if (error instanceof ZeroCopyError) {
    const line = `--zero-copy (TASKD_ZERO_COPY) is on, but sendfile does not work here: ${error.message}; use auto`;
    return { exitCode: ExitCode.USAGE, line };
  }
  if (error instanceof CertificateError) return { exitCode: ExitCode.USAGE, line: error.message };
  if (error instanceof NetError) {
    const why = error.code === 'EADDRINUSE' ? 'is in use by another process' : `cannot be used (${error.code})`;
    return {
      exitCode: ExitCode.ADDRESS,
      line: `${listen.host}:${listen.port} ${why}: stop that process, or choose another port with --listen or --port`,
    };
  }
  if (error instanceof FileError) {
    return {
      exitCode: ExitCode.DATA,
      line: `${error.path} cannot be used (${error.code}): ${error.code === 'ENOSPC' ? 'free some space' : 'repair it'}, or choose another data folder with --data`,
    };
  }
  if (isTaskdError(error)) {
    const isData = isTaskdError(
      error,
      ErrorCode.INVALID,
      ErrorCode.CONFLICT,
      ErrorCode.UNSUPPORTED_VERSION,
      ErrorCode.STORAGE_FAILED,
      ErrorCode.STORAGE_FULL,
      ErrorCode.DATA_LOSS,
    );
    return { exitCode: isData ? ExitCode.DATA : ExitCode.FAILED, line: error.message };
  }
  return { exitCode: ExitCode.FAILED, line: `could not start: ${error instanceof Error ? error.message : error}` };
}

function systemCode(error: unknown): string {
  const code = (error as { code?: unknown } | undefined)?.code;
  return code === 'EADDRINUSE' ? 'it is in use by another process' : `the system says ${code ?? error}`;
}
