import { type ArgumentsHost, Catch, HttpException } from '@nestjs/common';
import { BaseExceptionFilter } from '@nestjs/core';
import { ErrorCode, TaskdError } from 'taskd/client';

const statuses = new Map<ErrorCode, number>([
  [ErrorCode.INVALID, 400],
  [ErrorCode.NOT_FOUND, 404],
  [ErrorCode.CONFLICT, 409],
]);

/** Answers with taskd's message if the request was at fault. Nest logs any other error, and answers 500. */
@Catch(TaskdError)
export class TaskdErrorFilter extends BaseExceptionFilter {
  override catch(error: TaskdError, host: ArgumentsHost) {
    const status = statuses.get(error.code);
    super.catch(status === undefined ? error : new HttpException(error.message, status), host);
  }
}
