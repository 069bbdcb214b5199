/**
 * Types and helpers for the checks of `taskd doctor`. A check is a pure function of the values read from the machine
 * (`Readings`) and the expected workload (`Load`).
 */
import { shellWord } from '../../../base/shell-word.js';
import type { Load, Readings, SysctlName } from './readings.js';

/**
 * The outcome of a check. Only `fix` affects the exit code. A `note` is worth knowing, but needs no action for the
 * expected workload.
 */
export type Status = 'ok' | 'note' | 'fix' | 'unavailable';

export interface Remedy {
  /** What to do, in words. */
  readonly advice?: string;
  /** Shell commands that fix the problem, to be run as root in this order. */
  readonly commands?: readonly string[];
  /** A shell command that changes nothing, and helps to find the cause. */
  readonly inspect?: string;
}

export interface Result extends Remedy {
  readonly status: Status;
  /** A sentence for the report: the measured value and, where it applies, the value that the workload needs. */
  readonly found: string;
}

export interface Check {
  /** Programs rely on the ids, so don't rename them. */
  readonly id: string;
  /** What is checked, and why it matters to taskd. */
  readonly why: string;
  run(readings: Readings, load: Load): Result;
}

export function ok(found: string): Result {
  return { status: 'ok', found };
}

export function note(found: string, remedy: Remedy = {}): Result {
  return { status: 'note', found, ...remedy };
}

export function fix(found: string, remedy: Remedy): Result {
  return { status: 'fix', found, ...remedy };
}

export function unavailable(reason?: string): Result {
  return { status: 'unavailable', found: `not available here${reason === undefined ? '' : `: ${reason}`}` };
}

type Writable = SysctlName | 'net.ipv4.ip_local_port_range' | 'net.ipv4.ip_local_reserved_ports' | 'fs.file-max';

/** The command that sets sysctls. */
export function sysctl(values: { readonly [name in Writable]?: number | string }): string {
  const pairs = Object.entries(values).map(([name, value]) => `${name}=${shellWord(String(value))}`);
  return `sysctl -w ${pairs.join(' ')}`;
}

/** Formats 15000 as `15,000`. */
export function count(value: number): string {
  return Number.isFinite(value) ? String(value).replace(/\B(?=(?:\d{3})+$)/g, ',') : 'unlimited';
}

/** Formats a number with a noun whose plural ends in `s`. */
export function counted(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
}
