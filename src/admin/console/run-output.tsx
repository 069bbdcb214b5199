import type { VNode } from 'preact';
import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import { get, pathOf } from './api.js';
import type { OutputPage } from './generated/api.js';
import { useLoaded } from './loading.js';
import { OutputPassages, type Passage } from './output-passages.js';
import { plainText } from './plain-text.js';
import { text } from './texts.js';

const waitMs = '20000';
/** The pause between two pages. `tookMs` is 0 after a failure. */
const pauseMs = (tookMs: number): number => (tookMs === 0 ? 3_000 : 50);

function titleOf({ attempt, step, isDiscarded }: Passage): string {
  return [
    text('attemptNumber', attempt),
    ...(step === undefined ? [] : [text('outputOfStep', plainText(step))]),
    ...(isDiscarded ? [text('outputDiscarded')] : []),
  ].join(' · ');
}

/** Shows what a run has emitted. It follows new values unless the user has scrolled up. */
export function RunOutput({ id }: { id: string }): VNode {
  const output = useMemo(() => new OutputPassages(), [id]);
  const load = async (signal: AbortSignal): Promise<boolean> => {
    const page = await get<OutputPage>(pathOf(['runs', id, 'output'], { after: output.cursor, waitMs }), signal);
    for (const value of page.values) output.add(value);
    output.cursor = page.next;
    return page.isComplete;
  };
  const { error } = useLoaded(id, pauseMs, load, (isComplete) => isComplete);
  const { passages, isCut, hasExpired } = output;
  const box = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (box.current !== null && isAtEnd.current) box.current.scrollTop = box.current.scrollHeight;
  });
  const hasTitles = passages.some(({ attempt, step, isDiscarded }) => attempt > 1 || step !== undefined || isDiscarded);
  return (
    <section class="block" aria-label={text('output')}>
      <h2>{text('output')}</h2>
      {error && <p class="problem">{error.message}</p>}
      {hasExpired && <p class="quiet">{text('outputExpired')}</p>}
      {isCut && <p class="quiet">{text('outputCut', `taskctl runs watch ${id}`)}</p>}
      {passages.length > 0 && (
        <pre
          ref={box}
          class="log"
          // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
          tabIndex={0}
          onScroll={({ currentTarget: { scrollTop, clientHeight, scrollHeight } }) => {
            isAtEnd.current = scrollTop + clientHeight > scrollHeight - 20;
          }}
        >
          {passages.map((passage) => (
            <div key={passage.index} class={passage.isDiscarded ? 'quiet' : undefined}>
              {hasTitles && <strong>{titleOf(passage)}</strong>}
              {passage.isDiscarded ? <s>{plainText(passage.text)}</s> : plainText(passage.text)}
            </div>
          ))}
        </pre>
      )}
    </section>
  );
}
