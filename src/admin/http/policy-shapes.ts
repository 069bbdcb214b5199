/** Schemas of the policy settings: schedule, choice of worker and limits. The client library checks their ranges. */
import { z } from 'zod';
import type { JobPolicy, RunPolicy } from '../../model/policy.js';
import { inGroupOrder, jsonName, type Labels, type NamedSetting, settingsOf } from '../../model/setting-catalogue.js';
import { instant } from './instant-shape.js';
import { namedEnum, namedObject } from './named-shapes.js';

const text = z.string();

/** A job's policy in its JSON form, with times as ISO strings. */
export type JobPolicyJson = Omit<JobPolicy, 'startMs' | 'endMs'> & { readonly start?: string; readonly end?: string };

/** Settings in a request. Null stands for the default. */
export type Nullable<T> = { readonly [K in keyof T]?: T[K] | null | undefined };

type Shape<T> = { readonly [K in keyof T]-?: z.ZodType<Exclude<T[K], undefined>> };

export const jobReference: z.ZodType<{ app: string; job: string }> = namedObject('JobReference', {
  app: text,
  job: text,
});

export const rate: Shape<RunPolicy>['rate'] = namedObject('Rate', {
  count: z.int().describe('Maximum number in any period of "perMs"'),
  perMs: z.int().describe('The length of that period'),
});

export const labels: z.ZodType<Labels> = z.record(text, text).meta({ id: 'Labels' });

export const costs: Shape<RunPolicy>['uses'] = z.record(text, z.int()).meta({ id: 'Costs' });

const capitalized = (words: string): string => words[0]!.toUpperCase() + words.slice(1);

function schemaOf({ name, kind, choices }: NamedSetting): z.ZodType {
  if (kind === 'count' || kind === 'duration') return z.int();
  if (kind === 'flag') return z.boolean();
  if (kind === 'choice') return namedEnum(`${capitalized(name)}Policy`, choices);
  if (kind === 'texts' || kind === 'names') return z.array(text);
  if (kind === 'labels') return labels;
  if (kind === 'costs') return costs;
  if (kind === 'start' || kind === 'end') return instant;
  if (kind !== 'jobs') return kind === 'rate' ? rate : text;
  return z.array(
    z.union([text, jobReference], 'must be a name, or { "app": …, "job": … }').meta({ id: 'UpstreamJob' }),
  );
}

function shapeOf<T>(settings: readonly NamedSetting[]): Shape<T> {
  const fields = settings.map((setting) => {
    const { help, httpHelp = capitalized(help), default: usual } = setting;
    const note = usual === undefined ? '' : `. Default ${usual.toLocaleString('en-US')}`;
    return [jsonName(setting), schemaOf(setting).describe(httpHelp + note)];
  });
  return Object.fromEntries(fields);
}

export const runPolicy: Shape<RunPolicy> = shapeOf<RunPolicy>(settingsOf('RunPolicy'));
export const jobPolicy: Shape<JobPolicyJson> = shapeOf<JobPolicyJson>(inGroupOrder(settingsOf('JobPolicy')));

/** The policy of a run in an answer. Each field is omitted if it has its default value. */
export const runPolicyAnswer: z.ZodRawShape = z.object(runPolicy).partial().shape;

/** Makes each setting optional and nullable, for requests. */
export function nullable<T>(shape: Shape<T>): { [K in keyof T]-?: z.ZodOptional<z.ZodNullable<Shape<T>[K]>> } {
  const fields = Object.entries<z.ZodType>(shape).map(([name, schema]) => [
    name,
    schema.nullish().describe(schema.description ?? name),
  ]);
  return Object.fromEntries(fields);
}
