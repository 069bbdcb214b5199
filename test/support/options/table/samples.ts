/** Values, rows and reasons that several operations share. */
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { valuesAt } from '../paths.js';
import { type Absent, no, type Row } from '../row.js';

const monthMs = 30 * 86_400_000;

export const earlier: Date = new Date('2020-03-04T05:06:07Z');
export const later: Date = new Date('2020-03-06T08:09:10Z');
/** A whole second in about a month. */
export const ahead: Date = new Date(Math.floor(Date.now() / 1_000) * 1_000 + monthMs);

export const notInPython: Absent = no('the Python client has the calls of applications, not those of operators');
export const pagesItself: Absent = no('it reads page after page by itself');

export const traceparent: Row = {
  value: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`,
  taskctl: no('a command has no span'),
  python: no('it sends the active span of OpenTelemetry'),
};
export const payload: Row = { value: { order: 17 }, as: '{"order":17}' };
export const args: Row = { ...payload, taskctl: 'args' };
export const rate: Row = { value: { count: 17, perMs: 19_000 } };
export const limit: Row = { value: 7, at: 'countMax', python: pagesItself };
export const labels: Row = {
  value: { team: 'shop', tenant: 'acme' },
  as: [
    { name: 'team', value: 'shop' },
    { name: 'tenant', value: 'acme' },
  ],
  ...{ at: 'labels', library: 'labels', taskctl: 'label', python: 'labels' },
};
export const states: Row = {
  value: ['SUCCEEDED', 'DEAD'],
  as: [taskd.RunState.SUCCEEDED, taskd.RunState.DEAD],
  ...{ at: 'states', library: 'states', taskctl: 'state', python: 'states' },
};

/** A duration that arrives as a time, counted from the call. */
export const inAMonth = (path: string): Row => ({
  value: monthMs,
  effect: ({ received }) =>
    valuesAt(received, path).some((ms) => Math.abs(Number(ms) - ahead.getTime()) < monthMs / 30),
});

/** A duration that arrives without the part of it that has passed since the call. */
export const restOfADay = (path: string): Row => ({
  value: 86_400_000,
  effect: ({ received }) => valuesAt(received, path).some((ms) => Math.ceil(Number(ms) / 3_600_000) === 24),
});
