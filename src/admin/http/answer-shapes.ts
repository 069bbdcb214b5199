/** Makes the schemas of the answers that model/answers/ declares. */
import { z } from 'zod';
import {
  type Answer,
  type Choice,
  isAnswer,
  type JsonField,
  jsonFields,
  type PlainKind,
} from '../../model/answers/field.js';
import { skipReasons } from '../../model/job.js';
import { instant } from './instant-shape.js';
import { namedEnum, namedObject } from './named-shapes.js';
import { payload, typesField } from './payload-shapes.js';
import { costs, jobPolicy, labels, rate, runPolicy } from './policy-shapes.js';
import { declaredSettings, processorStats, runSettings } from './task-shapes.js';

const text = z.string();
const count = z.int().min(0);

export const reason: z.ZodType = z.looseObject({ code: text }).meta({
  id: 'Reason',
  description: 'The other properties are the fields of the code. If a code is unknown, show the text that came with it',
});

const kinds: Readonly<Record<PlainKind, z.ZodType>> = {
  ...{ text, base64: text, number: z.number(), integer: z.int(), count, tally: count, duration: count },
  ...{ boolean: z.boolean(), flag: z.boolean(), time: instant, payload, json: z.unknown() },
  ...{ object: z.record(text, z.unknown()), labels, costs, rate, reason },
};

/** The fields whose schemas say more than their kinds, or were released in another form. */
const ownSchemas: Readonly<Record<string, z.ZodType>> = {
  'Run.settings': runSettings,
  'Run.after': z.record(text, text),
  'Run.fire': instant.nullable(),
  'Job.lastEnded': instant.nullable(),
  'Job.skippedBy': namedObject('SkipCounts', Object.fromEntries(skipReasons.map((each) => [each, count]))),
  'TaskInfo.settings': declaredSettings,
  'TaskInfo.stats': processorStats,
  'Budget.isExhausted': z.literal(true),
  'Retention.succeededMs': z.int().nullable(),
  'Retention.failedMs': z.int().nullable(),
  'RunLogLine.attempt': z.int().min(1),
  'RunOutput.attempt': z.int().min(1),
  'RunOutput.passage': z.int().min(1),
};

/** A name must stand for one schema, however many answers contain it. */
const made = new Map<Answer | Choice, z.ZodType>();

export function schemaOf(declared: Answer): z.ZodObject;
export function schemaOf<V extends string>(declared: Choice): z.ZodType<V>;
export function schemaOf(declared: Answer | Choice): z.ZodType {
  const schema =
    made.get(declared) ??
    (isAnswer(declared)
      ? namedObject(declared.schemaName ?? declared.name, shapeOf(declared))
      : namedEnum(declared.choice, declared.values));
  made.set(declared, schema);
  return schema;
}

/** The schemas of an answer's fields. */
export function shapeOf(answer: Answer): Record<string, z.ZodType> {
  const shapeOfField = (field: JsonField): Record<string, z.ZodType> => ({
    [field.json]: fieldSchema(answer, field),
    ...(field.kind === 'payload' && typesField(field.json)),
  });
  return Object.assign({}, ...jsonFields(answer).map(shapeOfField));
}

const policies: Readonly<Record<string, z.ZodType>> = { ...runPolicy, ...jobPolicy };

function fieldSchema(answer: Answer, { kind, json, help, of, isList, isNullable, isOptional }: JsonField): z.ZodType {
  if (of === 'RunPolicy' || of === 'JobPolicy') return policies[json]!.optional();
  const ofKind = typeof kind === 'string' ? kinds[kind] : schemaOf(kind as Choice);
  let schema = ownSchemas[`${answer.name}.${json}`] ?? (isList ? z.array(ofKind) : ofKind);
  if (isNullable && kind !== 'json') schema = schema.nullable();
  if (isOptional) schema = schema.optional();
  return schema.describe(kind === 'payload' ? `${help}. ${payload.description}` : help);
}
