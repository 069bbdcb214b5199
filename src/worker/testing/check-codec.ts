import { ErrorCode, TaskdError } from '../../base/errors.js';
import { runArgumentsBytesMax } from '../../base/limits.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import { difference, valueLine } from '../../base/user-code.js';
import { checkCodecOption, decodePayload, encodePayload, type PayloadCodec } from '../../model/payload.js';
import { codecUrl, loadCodec } from '../processors/processor-file.js';

/** Adds to what `checkCodec` tests. */
export interface CodecCases {
  /** Extra values that must survive encoding and decoding. A set of JSON values is always tested. */
  readonly values?: readonly unknown[];
}

const caseNames: OptionNames<CodecCases> = { values: true };

/** Creates fresh objects for each check, because a faulty codec may mutate them. */
const jsonValues = (): unknown[] => [
  ...[null, false, true, 0, -1.5, Number.MAX_SAFE_INTEGER, '', '0', 'null', 'é 调度 🙂 \0\n', [], {}],
  { order: { id: 7, lines: [{ name: 'tea', isPaid: false }, null, [3, 1, 2]] }, '': 'no name' },
  'large '.repeat(runArgumentsBytesMax / 2),
];

/**
 * Tests a payload codec. Rejects with INVALID unless:
 * - each value encodes to at least one byte, isn't mutated by encoding, and decodes to an equal value;
 * - payloads can be decoded in any order and more than once;
 * - the default export of the codec's `file`, if it has one, reads and writes the same format.
 */
export async function checkCodec(codec: PayloadCodec, cases: CodecCases = {}): Promise<void> {
  checkCodecOption(codec ?? null);
  checkOptions(cases, 'checkCodec', caseNames);
  const values = [...jsonValues(), ...(cases.values ?? [])];
  try {
    checkValues(codec, codec, values, '');
    if (codec.file !== undefined) {
      const imported = await loadCodec(codecUrl(codec));
      checkValues(codec, imported, values, ' by the default export of its file');
      checkValues(imported, codec, values, ' from the default export of its file');
    }
  } catch (cause) {
    throw new TaskdError(ErrorCode.INVALID, `the codec breaks a rule: ${(cause as Error).message}`, { cause });
  }
}

function checkValues(writer: PayloadCodec, reader: PayloadCodec, values: readonly unknown[], how: string): void {
  const read = (value: unknown, bytes: Uint8Array, when: string): void => {
    const problem = difference(decodePayload(bytes, `the bytes of ${valueLine(value)}`, reader), value);
    if (problem !== '') throw new Error(`a payload was decoded${how}${when} to ${problem}`);
  };
  const payloads = values.map((value) => {
    const before = valueLine(value);
    const bytes = encodePayload(value, before, writer);
    if (valueLine(value) !== before) throw new Error(`encode changed ${before} to ${valueLine(value)}`);
    read(value, bytes, '');
    return { value, bytes };
  });
  for (const { value, bytes } of payloads.reverse()) read(value, bytes, ', after other payloads,');
}
