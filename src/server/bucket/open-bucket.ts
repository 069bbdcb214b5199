/** Opens the bucket that a URL names. The S3 library is optional, so its code is loaded only here. */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Bucket } from '../../roles/broker/bucket/bucket.js';
import type { Clock } from '../../runtime/clock.js';
import type { Environment } from '../../runtime/process.js';
import type { BucketUrl } from './bucket-url.js';

const library = '@aws-sdk/client-s3';

export interface OpenBucket extends Bucket {
  /** Closes the connections. */
  close(): void;
}

/** Sends no request yet. */
export async function openBucket(clock: Clock, url: BucketUrl, environment: Environment): Promise<OpenBucket> {
  const { S3Bucket } = await import('./s3-bucket.js').catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ERR_MODULE_NOT_FOUND' || !error.message.includes(library)) throw error;
    const remedy = `run "npm install ${library}@3.1204.0" where taskd is installed, with -g if taskd is global`;
    throw new TaskdError(ErrorCode.NOT_FOUND, `taskd needs the package ${library} for --artifact-bucket: ${remedy}`);
  });
  return new S3Bucket(clock, url, environment);
}
