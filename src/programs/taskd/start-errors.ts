import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { thrownMessage } from '../../base/thrown.js';
import { FileError } from '../../runtime/files.js';
import { formatAddress, NetError } from '../../runtime/net.js';
import { PluginError } from '../../server/plugins.js';
import { CertificateError } from '../../server/security/own-certificate.js';
import { ZeroCopyError } from '../../server/server.js';
import { ExitCode } from '../exit-codes.js';
import type { HostConfig } from '../hosting/config.js';
import { AdminPortError, SettingsFileError } from '../hosting/hosted-server.js';

/** A failed start. `line` states the cause and how to fix it. */
export interface StartFailure {
  readonly line: string;
  readonly exitCode: ExitCode;
}

export function explainStart(error: unknown, config: HostConfig): StartFailure {
  const { listen } = config;
  if (error instanceof AdminPortError) {
    const problem = listenProblem(systemCode(error.cause), '--admin-listen', '--admin-port');
    return { exitCode: ExitCode.ADDRESS, line: `${error.message}: it ${problem}, or use --admin-port 0 for none` };
  }
  if (error instanceof ZeroCopyError) {
    const line = `--zero-copy (TASKD_ZERO_COPY) is on, but sendfile does not work here: ${error.message}; use auto`;
    return { exitCode: ExitCode.USAGE, line };
  }
  if (error instanceof CertificateError || error instanceof PluginError || error instanceof SettingsFileError)
    return { exitCode: ExitCode.USAGE, line: error.message };
  if (error instanceof NetError) {
    // `NetError` has fewer codes than the operating system, so prefer the code of its cause.
    const problem = listenProblem(systemCode(error.cause) ?? error.code, '--listen', '--port');
    return { exitCode: ExitCode.ADDRESS, line: `${formatAddress(listen)} ${problem}` };
  }
  if (error instanceof FileError) {
    return {
      exitCode: ExitCode.DATA,
      line: `${error.path} cannot be used (${error.code}): ${error.code === 'ENOSPC' ? 'free some space or inodes (df -h, df -i)' : 'repair it'}, or choose another data folder with --data`,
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
  return { exitCode: ExitCode.FAILED, line: `could not start: ${thrownMessage(error)}` };
}

function systemCode(error: unknown): string | undefined {
  return (error as { code?: string } | undefined)?.code;
}

/** Says why listening failed and what to do. The caller puts the address before this text. */
function listenProblem(code: string | undefined, addressFlag: string, portFlag: string): string {
  switch (code) {
    case 'EADDRINUSE':
      return `is in use by another process: stop that process, or choose another port with ${addressFlag} or ${portFlag}`;
    case 'EADDRNOTAVAIL':
      return `is not an address of this machine (${code}): give one of its addresses with ${addressFlag}`;
    case 'EACCES':
      return `needs privileges that taskd lacks (${code}): choose a port above 1023 with ${addressFlag} or ${portFlag}`;
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return `cannot be resolved (${code}): correct the host name, or give an IP address with ${addressFlag}`;
    default:
      return `cannot be used (${code ?? 'unknown error'}): choose another address with ${addressFlag}`;
  }
}
