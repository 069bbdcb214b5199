import type { VNode } from 'preact';
import { get, pathOf } from './api.js';
import type { Topic, TopicDetails, TopicList } from './generated/api.js';
import { Heading } from './heading.js';
import { Answer, List } from './list.js';
import { useLoaded } from './loading.js';
import { count, size } from './quantities.js';
import { linkTo } from './router.js';
import { text } from './texts.js';
import { durationText } from './times.js';

const refreshMs = 5_000;

export function Topics(): VNode {
  const loaded = useLoaded('topics', refreshMs, (signal) => get<TopicList>('/topics', signal));
  return (
    <Answer
      of={loaded}
      show={({ topics }) => (
        <List
          rows={topics}
          nameOf={({ name }) => name}
          empty="noTopics"
          columns={[
            { title: 'topic', cell: ({ name }) => <a href={linkTo(['topics', name])}>{name}</a> },
            { title: 'partitions', cell: ({ partitions }) => partitions },
            { title: 'keptFor', cell: ({ config }) => <Retention of={config} /> },
            { title: 'usedBy', cell: ({ internal }) => internal && <span class="quiet">taskd</span> },
          ]}
        />
      )}
    />
  );
}

function Retention({ of: { retentionMs, retentionBytes } }: { of: Topic['config'] }): VNode {
  const limits = [retentionMs > 0 && durationText(retentionMs), retentionBytes > 0 && size(retentionBytes)];
  return <span>{limits.filter(Boolean).join(', ') || text('noLimit')}</span>;
}

export function TopicPage({ name }: { name: string }): VNode {
  const path = pathOf(['topics', name]);
  const loaded = useLoaded(path, refreshMs, (signal) => get<TopicDetails>(path, signal));
  return (
    <>
      <Heading list="topics" name={name} />
      <Answer
        of={loaded}
        show={({ states }) => (
          <List
            rows={states}
            nameOf={({ partition }) => String(partition)}
            empty="none"
            columns={[
              { title: 'partition', cell: ({ partition }) => partition },
              {
                title: 'offsets',
                cell: ({ logStart, highWatermark }) => `${count(logStart)} – ${count(highWatermark)}`,
              },
              { title: 'size', cell: ({ bytes }) => size(bytes) },
              { title: 'server', cell: ({ leader }) => leader },
              { title: 'error', cell: ({ problem }) => problem },
            ]}
          />
        )}
      />
    </>
  );
}
