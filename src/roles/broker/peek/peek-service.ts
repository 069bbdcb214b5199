import { ErrorCode, invalid, TaskdError } from '../../../base/errors.js';
import { peekedRecordsMax } from '../../../base/limits.js';
import { Mutex } from '../../../base/mutex.js';
import { integerIn } from '../../../base/option-values.js';
import { parseDelayedId } from '../../../model/delay-level.js';
import { checkName } from '../../../model/job-definition.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { pageSize } from '../../../runtime/paging.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { DelayLevels } from '../delay/delay-levels.js';
import type { Partitions } from '../partitions/partitions.js';
import type { ClusterShard, TopicInfo } from '../topics/cluster-shard.js';
import { useProblem } from '../topics/topic-rights.js';
import { delayedRecords } from './delayed-records.js';
import { latestRecords } from './latest-records.js';
import { PeekReader } from './peek-reader.js';

/** One request reads about this much at most. */
const readBytesMax = 64 * 1024 * 1024;

type Answer = taskd.PeekResponse.$Properties;

/** Shows the latest and the delayed records of a topic. Serves one request at a time, which bounds their memory. */
export class PeekService {
  readonly #runtime: Runtime;
  readonly #topics: ClusterShard;
  readonly #partitions: Partitions;
  readonly #delay: DelayLevels;
  readonly #answering = new Mutex();

  constructor(runtime: Runtime, topics: ClusterShard, partitions: Partitions, delay: DelayLevels) {
    this.#runtime = runtime;
    this.#topics = topics;
    this.#partitions = partitions;
    this.#delay = delay;
  }

  latest(request: taskd.PeekLatestRequest, call: ServerCall<Answer>): void {
    this.#serve(request, call, async (reader, { topicId, partitions: length }) => {
      const all = Array.from({ length }, (_, number) => this.#partitions.findExisting(topicId, number));
      const readable = all.flatMap((partition) => (partition?.isReadable ? [partition] : []));
      reader.isPartial = readable.length < length;
      return { records: await latestRecords(reader, readable, request.countMax) };
    });
  }

  delayed(request: taskd.PeekDelayedRequest, call: ServerCall<Answer>): void {
    const after = request.after === '' ? undefined : parseDelayedId(request.after);
    const countMax = pageSize(this.#runtime, request.countMax);
    this.#serve(request, call, (reader, topic) =>
      delayedRecords(reader, this.#delay.backlogs(topic), topic.topicId, { countMax, after }),
    );
  }

  #serve(
    { topic: name, countMax }: taskd.PeekLatestRequest,
    call: ServerCall<Answer>,
    read: (reader: PeekReader, topic: TopicInfo) => Promise<Answer>,
  ): void {
    checkName(name, 'the topic');
    integerIn(countMax, 'count_max', 1, peekedRecordsMax);
    const problem = useProblem(call.peer.principal, 'consume', name);
    if (problem !== undefined) throw problem;
    const answer = async (): Promise<void> => {
      const reader = new PeekReader(
        this.#runtime.clock,
        readBytesMax,
        () => call.isCancelled || call.remainingMs() < 0,
      );
      const found = await read(reader, this.#topicNamed(name));
      call.reply({ ...found, isPartial: reader.isPartial });
    };
    void this.#answering.run(answer).catch((error: unknown) => call.fail(error));
  }

  #topicNamed(name: string): TopicInfo {
    const topic = this.#topics.topicNamed(name);
    if (topic === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no topic "${name}"`);
    if (!topic.internal) return topic;
    throw invalid(`"${name}" is one of taskd's own topics, whose records are not shown: name a topic of yours`);
  }
}
