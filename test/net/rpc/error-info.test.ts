import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { fromErrorInfo, taskdErrorInfo } from '../../../src/net/rpc/error-info.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';

const lost = { from: 5, to: 2 ** 40, isGivenUp: true };

t.test('the range of lost offsets is part of the encoded error', (t) => {
  const error = new TaskdError(ErrorCode.DATA_LOSS, 'gone', { hint: 'for people', lost });
  const bytes = taskd.ErrorInfo.encode(taskdErrorInfo(error)).finish();
  t.match(fromErrorInfo(taskd.ErrorInfo.decode(bytes)), { code: ErrorCode.DATA_LOSS, hint: 'for people', lost });
  t.end();
});
