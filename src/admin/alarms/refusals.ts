/** Reads the answers of receivers. DingTalk, Feishu and WeCom answer 200 even on failure, with a code in the body. */
import { fieldsInJson } from '../../base/objects.js';
import { retryAfterMs } from '../../runtime/node/retry-after.js';
import type { HttpReceiver } from './http-formats.js';

/**
 * - `passing`: the same message may succeed at the next try.
 * - `rate`: the receiver wants no messages for `pauseMs`.
 * - `content`: it will never take this text, but may take another.
 * - `setup`: it takes nothing until a person has changed a setting, here or there.
 */
export type RefusalKind = 'passing' | 'rate' | 'content' | 'setup';

export class Refusal extends Error {
  readonly kind: RefusalKind;
  readonly pauseMs: number | undefined;

  constructor(kind: RefusalKind, message: string, pauseMs?: number) {
    super(message);
    this.kind = kind;
    this.pauseMs = pauseMs;
  }
}

export interface HttpAnswer {
  readonly status: number;
  /** The start of the body. */
  readonly text: string;
  readonly retryAfter: string | undefined;
}

const minuteMs = 60_000;
const pauseMsMax = 10 * minuteMs;

type Meaning = readonly [kind: RefusalKind, codes: readonly number[], remedy: string, pauseMs?: number];

const newUrl = 'check that the bot is enabled and in the group, and copy its URL again';

/** A code that is not listed is `passing`. */
const meanings: Readonly<Record<'dingtalk' | 'feishu' | 'wecom', readonly Meaning[]>> = {
  dingtalk: [
    // A bot that exceeds its rate is blocked for 10 minutes.
    ['rate', [130101, 410100], 'give taskd a bot of its own', 10 * minuteMs],
    // Too long; or a link or a text that its filters reject.
    ['content', [101002, 460101, 430101, 430102, 430104], ''],
    ['setup', [310000], 'check the secret, the clock and the bot\'s allowed addresses; as a keyword, use "taskd"'],
    ['setup', [300001, 300005, 400013, 400101, 400102, 400106], newUrl],
  ],
  feishu: [
    ['rate', [11232], '', minuteMs],
    // A body or a link that is invalid; too long.
    ['content', [9499, 19036], ''],
    ['setup', [19021], "check the secret, and this machine's clock"],
    ['setup', [19022], "add this machine to the bot's allowed addresses"],
    ['setup', [19024], 'add "taskd" to the bot\'s keywords'],
    ['setup', [19001], newUrl],
  ],
  wecom: [
    ['rate', [45009], 'give taskd a bot of its own', minuteMs],
    ['content', [40058], ''],
    ['setup', [93000], newUrl],
  ],
};

/** Returns undefined if the receiver has accepted the message. */
export function refusalIn({ type }: HttpReceiver, { status, text, retryAfter }: HttpAnswer): Refusal | undefined {
  const isAccepted = status >= 200 && status < 300;
  const plain = `the server answered with the HTTP status ${status}`;
  const askedMs = isAccepted ? undefined : retryAfterMs(retryAfter, pauseMsMax);
  if (askedMs !== undefined) return new Refusal('rate', plain, askedMs);
  if (type === 'webhook') return isAccepted ? undefined : new Refusal('passing', plain);
  if (status === 429) return new Refusal('rate', plain, minuteMs);
  const fields = fieldsInJson(text);
  if (type === 'slack') return slackRefusal(status, text, fields);
  // `StatusCode` is the older name of Feishu's `code`.
  const given = type === 'feishu' ? (fields['code'] ?? fields['StatusCode']) : fields['errcode'];
  if (given == null) {
    if (status >= 500) return new Refusal('passing', plain);
    const message = `the server answered ${status}, but the body is not a ${type} JSON response: check the URL`;
    return new Refusal('passing', message);
  }
  if (`${given}` === '0') return isAccepted ? undefined : new Refusal('passing', plain);
  const [kind = 'passing', , remedy, pauseMs] = meanings[type].find(([, codes]) => codes.includes(Number(given))) ?? [];
  const said = fields['errmsg'] ?? fields['msg'] ?? fields['StatusMessage'] ?? '';
  return new Refusal(kind, `${type} answered ${given}${remedy ? ` (${remedy})` : ''}: ${said}`, pauseMs);
}

/** An incoming webhook answers `ok`, or an error status with a word such as `no_service`. */
function slackRefusal(status: number, text: string, fields: Record<string, unknown>): Refusal | undefined {
  const message = `Slack answered ${status} ${text}`;
  // That is how Slack's other URLs refuse.
  if (status < 300) return fields['ok'] === false ? new Refusal('setup', message) : undefined;
  if (status === 400) return new Refusal('content', message);
  return new Refusal([403, 404, 410].includes(status) ? 'setup' : 'passing', message);
}

/** SMTP (RFC 5321, 4.2.1): a reply from 500 is permanent. `error` comes from nodemailer. */
export function mailRefusal(error: Error & { responseCode?: number; code?: string }): Refusal {
  if ((error.responseCode ?? 0) < 500) return new Refusal('passing', error.message);
  return new Refusal(error.code === 'EMESSAGE' ? 'content' : 'setup', error.message);
}
