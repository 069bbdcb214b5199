import { InvalidArgumentError } from 'commander';
import type { QuotaRates } from '../broker/client-quota.js';
import { parseRate } from './quantities.js';

const rateMin = 1024;

/** Parses a rate. If `text` is not a rate, returns 0 and the reason; otherwise `problem` is empty. */
function rateOf(text: string): [rate: number, problem: string] {
  try {
    return [parseRate(text), ''];
  } catch (error) {
    return [0, ` (${(error as Error).message.replace(/[:.].*$/, '')})`];
  }
}

/**
 * Parses a list of rates. In `10MiB,importer=100MiB`, the client with the id `importer` gets 100 MiB/s, and every other
 * client gets 10 MiB/s.
 */
export function parseQuota(text: string): QuotaRates {
  const rates = new Map<string, number>();
  if (/(?:^|[=, ])\d+,\d/.test(text)) {
    throw new InvalidArgumentError('commas separate rates: write decimals with a point, as in 1.5MiB');
  }
  for (const part of text.split(',')) {
    const [, typed, size = ''] = /^(?:(.*)=)?(.*)$/s.exec(part.trim()) ?? [];
    const name = typed?.trim();
    const [rate, problem] = rateOf(size);
    if (rate < rateMin || name === '') {
      const what = `${JSON.stringify(part.trim())} is not a rate of at least 1KiB${problem}`;
      throw new InvalidArgumentError(`${what}: write 10MiB or importer=100MiB`);
    }
    if (rates.has(name ?? '')) {
      throw new InvalidArgumentError(`there are two rates for ${name ?? 'every client'}: leave one out`);
    }
    rates.set(name ?? '', rate);
  }
  const perClient = rates.get('');
  rates.delete('');
  return { perClient, clients: rates };
}
