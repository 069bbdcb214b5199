import type { BucketUrl } from '../../server/bucket/bucket-url.js';
import { InputError } from '../../text/input-error.js';
import { parseSwitch, plainText } from '../../text/typed-text.js';
import { bucketOptionNames, parseOptions } from './kafka-url.js';

export function parseBucketUrl(text: string): BucketUrl {
  const match = /^s3:\/\/([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/is.exec(plainText(text));
  if (match === null) {
    throw new InputError('it must have the form s3://BUCKET/PREFIX; for a store other than S3, add ?endpoint=URL.');
  }
  if (text.includes('@')) {
    const remedy = 'put the credentials into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
    throw new InputError(`other users can see a command line: ${remedy}.`);
  }
  const [, bucket = '', path = '', query = ''] = match;
  if (!/^[A-Za-z0-9][\w.-]{1,220}[A-Za-z0-9]$/.test(bucket)) {
    throw new InputError(`${JSON.stringify(bucket)} is not the name of a bucket; a host goes into ?endpoint=URL.`);
  }
  const prefix = path.replace(/\/$/, '');
  if (prefix.length > 512 || (prefix !== '' && !prefix.split('/').every((name) => /^\w[\w.=-]*$/.test(name)))) {
    throw new InputError(
      'the prefix must be at most 512 letters, digits, dots, dashes, underscores or single slashes.',
    );
  }
  const options = parseOptions(query, bucketOptionNames);
  const [endpoint, region, pathStyle] = bucketOptionNames.map((name) => options.get(name));
  if (endpoint !== undefined && !(/^https?:\/\/[^?#]+$/i.test(endpoint) && URL.canParse(endpoint))) {
    throw new InputError('endpoint= must be a URL such as https://s3.example.com:9000.');
  }
  if (region !== undefined && !/^[a-z0-9]+(?:-[a-z0-9]+)*$/i.test(region)) {
    throw new InputError('region= must be a name such as eu-west-1.');
  }
  return {
    bucket,
    prefix,
    endpoint,
    region,
    hasPathStyle: pathStyle === undefined ? undefined : parseSwitch(pathStyle),
  };
}
