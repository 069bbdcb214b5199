import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { get, pathOf } from './api.js';
import { Plot } from './chart-plot.js';
import type { Chart, ChartPoint } from './generated/api.js';
import { Answer, List } from './list.js';
import { useLoaded } from './loading.js';
import { count } from './quantities.js';
import { linkTo } from './router.js';
import { type TextKey, text } from './texts.js';
import { localTimeText, shownDuration, timeSpanText } from './times.js';

const refreshMs = 15_000;
const hourMs = 3_600_000;
const periodKey = 'taskd-chart-period';
const periodsMs = new Map<TextKey, number>([
  ['lastHour', hourMs],
  ['lastHours', 6 * hourMs],
  ['lastDay', 24 * hourMs],
  ['lastWeek', 7 * 24 * hourMs],
  ['lastMonth', 30 * 24 * hourMs],
]);

/** Without `app`, all apps that the user may see. */
interface Scope {
  readonly app?: string;
  readonly job?: string;
}

type Field = Exclude<keyof ChartPoint, 'at'>;

interface Measure {
  readonly title: TextKey;
  readonly value: Field;
  /** Set for times, whose `value` is the mean. */
  readonly peak?: Field;
  /** Set for counts of ended runs: the history's filter that finds them. */
  readonly state?: string;
}

const measures: readonly Measure[] = [
  { title: 'chartSuccesses', value: 'succeeded', state: 'SUCCEEDED' },
  { title: 'chartFailures', value: 'failed', state: 'failed' },
  { title: 'chartBacklog', value: 'backlog' },
  { title: 'chartWait', value: 'waitMeanMs', peak: 'waitMaxMs' },
  { title: 'took', value: 'durationMeanMs', peak: 'durationMaxMs' },
];

/** The history's address for the runs that ended from the start of `first` to the end of `last`. */
function runsLink(scope: Scope, { stepMs }: Chart, { state }: Measure, first: ChartPoint, last = first): string {
  const filterTime = (ms: number): string => {
    const exact = new Date(ms).toISOString();
    // When the clocks are set back, a local time has two meanings.
    return Date.parse(localTimeText(exact)) === ms ? localTimeText(exact) : exact;
  };
  const [since, until] = [filterTime(Date.parse(first.at)), filterTime(Date.parse(last.at) + stepMs)];
  return linkTo(['history'], { ...scope, state, period: 'between', since, until });
}

function pointText({ value, peak }: Measure, point: ChartPoint): string {
  const number = point[value];
  if (number === null) return '–';
  return peak === undefined ? count(number) : text('chartTimes', shownDuration(number), shownDuration(point[peak]!));
}

/** The total of a count, or the highest value of another measure. */
function summaryText({ value, peak, state }: Measure, { points }: Chart): string {
  const known = points.flatMap((point) => point[peak ?? value] ?? []);
  if (known.length === 0) return '–';
  if (state !== undefined) return count(known.reduce((sum, each) => sum + each));
  return text('chartPeak', (peak === undefined ? count : shownDuration)(Math.max(...known)));
}

/** Successes, failures, backlog, waiting time and duration over time. All pages of a tab share the chosen period. */
export function Charts(scope: Scope): VNode {
  const [period, setPeriod] = useState(sessionStorage.getItem(periodKey) ?? 'lastDay');
  const path = pathOf(['chart'], { ...scope, periodMs: periodsMs.get(period as TextKey)?.toString() });
  const loaded = useLoaded(path, refreshMs, (signal) => get<Chart>(path, signal));
  const choose = (chosen: string): void => {
    sessionStorage.setItem(periodKey, chosen);
    setPeriod(chosen);
  };
  return (
    <section class={loaded.value || loaded.error ? 'charts' : 'charts loading'} aria-label={text('charts')}>
      <header class="subtitle">
        <h2>{text('charts')}</h2>
        <select aria-label={text('chartPeriod')} value={period} onChange={(event) => choose(event.currentTarget.value)}>
          {[...periodsMs.keys()].map((name) => (
            <option key={name} value={name}>
              {text(name)}
            </option>
          ))}
        </select>
      </header>
      <Answer of={loaded} show={(chart) => <Figures scope={scope} chart={chart} />} />
    </section>
  );
}

interface ChartProps {
  readonly scope: Scope;
  readonly chart: Chart;
}

function Figures({ scope, chart }: ChartProps): VNode {
  const [hasTable, setHasTable] = useState(false);
  const { points, completeSince, historyOff, backlogProblem } = chart;
  return (
    <>
      {historyOff && <p class="why">{text('chartHistoryOff')}</p>}
      {backlogProblem !== null && <p class="why">{text('chartNoBacklog', backlogProblem)}</p>}
      <div class="figures">
        {measures.map((measure) => (
          <Figure key={measure.value} scope={scope} chart={chart} measure={measure} />
        ))}
      </div>
      <footer>
        <button type="button" class="plain" aria-expanded={hasTable} onClick={() => setHasTable(!hasTable)}>
          {text(hasTable ? 'chartHideTable' : 'chartShowTable')}
        </button>
        {completeSince === null && !historyOff && <span class="quiet">{text('chartNoHistory')}</span>}
        {completeSince !== null && completeSince > points[0]!.at && (
          <span class="quiet">{text('chartIncomplete', timeSpanText(Date.parse(completeSince), 0))}</span>
        )}
      </footer>
      {hasTable && <Numbers scope={scope} chart={chart} />}
    </>
  );
}

function Figure({ scope, chart, measure }: ChartProps & { measure: Measure }): VNode {
  const { points, stepMs, completeSince, backlogProblem } = chart;
  const { title, value, peak, state } = measure;
  const [index, setIndex] = useState<number>();
  const values = useMemo(() => points.map((point) => point[value]), [points]);
  const pointed = index === undefined ? undefined : points[index];
  const summary = summaryText(measure, chart);
  const isUnknown = completeSince === null || (value === 'backlog' && backlogProblem !== null);
  const sinceMs = Date.parse(points[0]!.at);
  return (
    <figure data-measure={value}>
      <figcaption>
        <span>
          {text(title)}
          <small class="quiet">
            {pointed && state !== undefined && timeSpanText(Date.parse(pointed.at), stepMs)}
            {!pointed && peak !== undefined && text('chartMeanAndMax')}
          </small>
        </span>
        {pointed === undefined && state !== undefined && summary !== '–' ? (
          <a href={runsLink(scope, chart, measure, points[0]!, points.at(-1))}>{summary}</a>
        ) : (
          <strong>{pointed ? pointText(measure, pointed) : summary}</strong>
        )}
      </figcaption>
      <Plot
        {...{ sinceMs, stepMs, values }}
        peaks={points.map((point) => (peak === undefined ? null : point[peak]))}
        unit={peak === undefined ? 'runs' : 'ms'}
        unknownUntilMs={isUnknown ? sinceMs + points.length * stepMs : Date.parse(completeSince)}
        label={`${text(title)}: ${summary}`}
        onPoint={setIndex}
        onChoose={(chosen) => location.assign(runsLink(scope, chart, measure, points[chosen]!))}
      />
    </figure>
  );
}

/** The charts as a table, newest first, without the steps in which nothing happened. */
function Numbers({ scope, chart }: ChartProps): VNode {
  const cell = (measure: Measure, point: ChartPoint): VNode | string =>
    point[measure.value] ? (
      <a href={runsLink(scope, chart, measure, point)}>{pointText(measure, point)}</a>
    ) : (
      pointText(measure, point)
    );
  return (
    <List
      rows={chart.points.filter(({ succeeded, failed, backlog }) => succeeded || failed || backlog).reverse()}
      nameOf={({ at }) => at}
      empty="chartNoRuns"
      columns={[
        { title: 'period', cell: ({ at }) => timeSpanText(Date.parse(at), chart.stepMs) },
        ...measures.map((measure) => ({ title: measure.title, cell: (point: ChartPoint) => cell(measure, point) })),
      ]}
    />
  );
}
