import { isTaskdError, Retry } from '../../../base/errors.js';
import { needsTypes } from '../../../model/values/detached.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { PrepareEffect } from '../core/owner/decisions/effects.js';
import { argumentsOf } from '../core/tables/runs/arguments-cache.js';
import type { RecordReader } from '../shard/record-reader.js';
import type { SessionService } from './session-service.js';

/** Sends a request for computed settings to its worker. If the arguments can't be read, answers in the worker's place. */
export function sendPreparation(sessions: SessionService, records: RecordReader, effect: PrepareEffect): void {
  const { sessionId, number, run, processor, settings, defaults = null, defaultsArtifact = null } = effect;
  const answer = (fields: taskd.PreparationAnswer.$Properties): void =>
    sessions.prepared(sessions.find(sessionId), [new taskd.PreparationAnswer({ ...fields, number })]);
  const send = (given: Pick<taskd.Preparation.$Properties, 'arguments' | 'argumentsArtifact'>): void => {
    const session = sessions.touch(sessionId);
    if (session?.knowsTypes === false && needsTypes(given.arguments)) answer({ isReturned: true });
    else session?.prepare({ number, run, processor, settings, defaults, defaultsArtifact, ...given });
  };
  if (effect.arguments !== undefined) {
    send({ arguments: effect.arguments });
    return;
  }
  const unread = 'the arguments of the run could not be read';
  records.at(effect.argumentsAt).then(
    (record) => {
      if (record === undefined) answer({ problem: `${unread}: they are no longer in the log` });
      else send(argumentsOf(record));
      sessions.flush();
    },
    (error: unknown) => {
      const isPassing = isTaskdError(error) && error.retry === Retry.AFTER;
      answer(isPassing ? { isReturned: true } : { problem: `${unread}: ${String(error)}` });
    },
  );
}
