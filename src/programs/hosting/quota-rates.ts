/** Parses quotas: a default value, and overrides by name. */

import type { ArtifactQuotas } from '../../roles/broker/artifacts/artifact-store.js';
import type { QuotaRates } from '../../roles/broker/client-quota.js';
import { InputError } from '../../text/input-error.js';
import { parseBytes, parseRate } from '../../text/quantities.js';

const quotaMin = 1024;

interface QuotaKind {
  readonly noun: string;
  readonly holder: string;
  readonly example: string;
  parse(text: string): number;
}

const rates: QuotaKind = { noun: 'rate', holder: 'client', example: '10MiB or importer=100MiB', parse: parseRate };
const sizes: QuotaKind = { noun: 'size', holder: 'app', example: '10GiB or video=500GiB', parse: parseBytes };

/**
 * Parses a list of rates. In `10MiB,importer=100MiB`, the client with the id `importer` gets 100 MiB/s, and every other
 * client gets 10 MiB/s.
 */
export function parseQuota(text: string): QuotaRates {
  const [perClient, clients] = parseList(text, rates);
  return { perClient, clients };
}

/** Like `parseQuota`, for sizes by app. */
export function parseSizeQuota(text: string): ArtifactQuotas {
  const [perApp, apps] = parseList(text, sizes);
  return { perApp, apps };
}

function parseList(text: string, kind: QuotaKind): [general: number | undefined, byName: Map<string, number>] {
  const { noun, holder, example } = kind;
  const quotas = new Map<string, number>();
  if (/(?:^|[=, ])\d+,\d/.test(text)) {
    throw new InputError(`commas separate ${noun}s: write decimals with a point, as in 1.5MiB`);
  }
  for (const part of text.split(',')) {
    const [, typed, size = ''] = /^(?:(.*)=)?(.*)$/s.exec(part.trim()) ?? [];
    const name = typed?.trim();
    const [quota, problem] = quotaOf(size, kind);
    if (quota < quotaMin || name === '') {
      const what = `${JSON.stringify(part.trim())} is not a ${noun} of at least 1KiB${problem}`;
      throw new InputError(`${what}: write ${example}`);
    }
    if (quotas.has(name ?? '')) {
      throw new InputError(`there are two ${noun}s for ${name ?? `every ${holder}`}: leave one out`);
    }
    quotas.set(name ?? '', quota);
  }
  const general = quotas.get('');
  quotas.delete('');
  return [general, quotas];
}

/** Parses one rate or size. Returns `[value, '']`, or `[0, reason]` if `text` is invalid. */
function quotaOf(text: string, { parse }: QuotaKind): [quota: number, problem: string] {
  try {
    return [parse(text), ''];
  } catch (error) {
    return [0, ` (${(error as Error).message.replace(/[:.].*$/, '')})`];
  }
}
