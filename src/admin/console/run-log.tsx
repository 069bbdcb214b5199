import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { ApiError } from './api.js';
import { ExportButton } from './export.js';
import { beginning, type Line, LogReader } from './log-reader.js';
import { count } from './quantities.js';
import { type TextKey, text } from './texts.js';
import { clockTime } from './times.js';

/** Maximum number of lines shown at once, to keep the browser responsive. */
const linesMax = 2_000;
const pauseMs = 3_000;
/** A search begins this long after the last keystroke, because it reads the whole log. */
const quietMs = 300;

/** The newest lines that match the reader's search. */
interface Tail {
  readonly reader: LogReader;
  readonly lines: readonly Line[];
  /** Number of matching lines in the whole log. */
  readonly total: number;
  readonly done: number | undefined;
  /** True once the reader has reached the end of the log. */
  readonly hasCaughtUp: boolean;
  readonly problem?: string | undefined;
}

/** A part of the matching lines that the user has turned to. Positions count only matches. */
interface Part {
  readonly from: number;
  readonly to: number;
  /** Where the view is scrolled to at first. A number is the index of a line, which is highlighted too. */
  readonly focus: 'top' | 'bottom' | number;
}

/** Reads the log from its beginning, and then each new line. */
function useTail(reader: LogReader): Tail {
  const empty = { reader, lines: [], total: 0, done: undefined, hasCaughtUp: false };
  const [tail, setTail] = useState<Tail>(empty);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const follow = async (): Promise<void> => {
      let known: Tail = empty;
      for (let place = beginning; !signal.aborted;) {
        try {
          const page = await reader.page(place, signal, known.hasCaughtUp);
          if (signal.aborted) return;
          place = page.next;
          known = {
            reader,
            lines: [...known.lines, ...page.matches].slice(-linesMax),
            total: place.matches,
            done: page.progress ?? known.done,
            hasCaughtUp: known.hasCaughtUp || page.isAtEnd,
          };
          setTail(known);
          if (page.isComplete) return;
        } catch (error) {
          if (signal.aborted) return;
          setTail({ ...known, problem: (error as Error).message });
          if (error instanceof ApiError && error.isFinal) return;
          await new Promise((resolve) => setTimeout(resolve, pauseMs));
        }
      }
    };
    void follow();
    return () => controller.abort();
  }, [reader]);
  return tail.reader === reader ? tail : { ...empty, done: tail.done };
}

/** Fetches everything the run has logged so far and formats it for download. */
async function wholeLog(id: string, signal: AbortSignal): Promise<string> {
  const lines = await new LogReader(id, '').between(0, Number.POSITIVE_INFINITY, signal);
  return lines.map((line) => `${line.time} #${line.attempt} ${line.text}\n`).join('');
}

/** Shows a run's log, or its lines that contain a text. It follows new lines until the user turns to an earlier page. */
export function RunLog({ id }: { id: string }): VNode {
  const [typed, setTyped] = useState('');
  const [search, setSearch] = useState('');
  const [part, setPart] = useState<Part>();
  const [loaded, setLoaded] = useState<{ part: Part; lines: readonly Line[]; problem?: string }>();
  const reader = useMemo(() => new LogReader(id, search), [id, search]);
  const tail = useTail(reader);

  useEffect(() => {
    if (typed === search) return;
    const timer = setTimeout(() => {
      setSearch(typed);
      setPart(undefined);
    }, quietMs);
    return () => clearTimeout(timer);
  }, [typed, search]);

  useEffect(() => {
    if (part === undefined) return;
    const controller = new AbortController();
    void reader
      .between(part.from, part.to, controller.signal)
      .then(
        (lines) => ({ part, lines }),
        (error: Error) => ({ part, lines: [], problem: error.message }),
      )
      .then((outcome) => controller.signal.aborted || setLoaded(outcome));
    return () => controller.abort();
  }, [reader, part]);

  const page = loaded?.part === part ? loaded : undefined;
  const lines = part === undefined ? tail.lines : (page?.lines ?? []);
  const isLoading = part === undefined ? !tail.hasCaughtUp : page === undefined;
  const from = part?.from ?? tail.total - lines.length;
  const to = Math.min(part?.to ?? tail.total, tail.total);
  const problem = page?.problem ?? tail.problem;
  const isEmpty = tail.total === 0 && typed === '' && search === '' && part === undefined;
  const turn = (title: TextKey, isPossible: boolean, next: Part | undefined): VNode => (
    <button type="button" disabled={!isPossible} onClick={() => setPart(next)}>
      {text(title)}
    </button>
  );
  const showAround = ({ index }: Line): void => {
    const first = Math.max(0, index - linesMax / 2);
    setTyped('');
    setSearch('');
    setPart({ from: first, to: first + linesMax, focus: index });
  };
  return (
    <section class="block run-log" aria-label={text('log')}>
      <header class="subtitle">
        <h2>{text('log')}</h2>
        {!isEmpty && (
          <>
            <input
              type="search"
              placeholder={text('searchLog')}
              aria-label={text('searchLog')}
              value={typed}
              onInput={(event) => setTyped(event.currentTarget.value)}
            />
            <ExportButton
              title="download"
              file={`run-${id.replace(':', '-')}.log`}
              load={(signal) => wholeLog(id, signal)}
            />
          </>
        )}
      </header>
      {problem && <p class="problem">{problem}</p>}
      {tail.done !== undefined && <progress value={tail.done} aria-label={text('progress')} />}
      <Lines
        // A new key forgets where the user has scrolled to.
        key={`${search}\n${part?.from} ${part?.to} ${part?.focus}`}
        lines={lines}
        focus={part?.focus ?? 'bottom'}
        empty={isLoading && problem === undefined ? 'loading' : search === '' ? 'noLines' : 'noMatchingLines'}
        pattern={reader.pattern}
        onChosen={showAround}
      />
      {from < to && (search !== '' || part !== undefined || from > 0) && (
        <div class="row">
          <span class="quiet">
            {text(search === '' ? 'linesOf' : 'matchesOf', count(from + 1), count(to), count(tail.total))}
          </span>
          <span class="gap" />
          {(part !== undefined || from > 0) && (
            <span class="row">
              {turn('firstPage', from > 0, { from: 0, to: linesMax, focus: 'top' })}
              {turn('previousPage', from > 0, { from: Math.max(0, from - linesMax), to: from, focus: 'bottom' })}
              {turn('nextPage', to < tail.total, { from: to, to: to + linesMax, focus: 'top' })}
              {turn('newestLines', part !== undefined, undefined)}
            </span>
          )}
        </div>
      )}
    </section>
  );
}

interface LinesProps {
  readonly lines: readonly Line[];
  readonly focus: Part['focus'];
  readonly empty: TextKey;
  /** Set if the lines are the result of a search. */
  readonly pattern: RegExp | undefined;
  readonly onChosen: (line: Line) => void;
}

function Lines({ lines, focus, empty, pattern, onChosen }: LinesProps): VNode {
  const box = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(focus === 'bottom');
  useLayoutEffect(() => {
    const pre = box.current!;
    const chosen = pre.querySelector<HTMLElement>('[aria-current]');
    if (chosen !== null) pre.scrollTop = chosen.offsetTop - pre.clientHeight / 2;
    else if (isAtEnd.current) pre.scrollTop = pre.scrollHeight;
  }, [lines]);
  return (
    <pre
      ref={box}
      class="log"
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
      tabIndex={0}
      onScroll={({ currentTarget: { scrollTop, clientHeight, scrollHeight } }) => {
        isAtEnd.current = scrollTop + clientHeight > scrollHeight - 20;
      }}
    >
      {lines.length === 0 && <span class="quiet">{text(empty)}</span>}
      {lines.map((line, i) => (
        <div key={line.index} class={line.source} aria-current={line.index === focus || undefined}>
          {line.attempt !== (lines[i - 1]?.attempt ?? 1) && <strong>{text('attemptNumber', line.attempt)}</strong>}
          {pattern && (
            <button type="button" class="plain" title={text('showAround')} onClick={() => onChosen(line)}>
              {line.index + 1}
            </button>
          )}
          <time dateTime={line.time}>{clockTime(line.time)}</time>
          {pattern ? marked(line.text, pattern) : line.text}
        </div>
      ))}
    </pre>
  );
}

function marked(line: string, pattern: RegExp): ComponentChildren {
  return line.split(pattern).map((piece, i) => (i % 2 === 0 ? piece : <mark key={i}>{piece}</mark>));
}
