/** Draws one bar chart with uPlot. The colours come from the style sheet: see styles/charts.css. */
import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import { languageTag } from './texts.js';
import { browserZone, dayAndTime } from './time-text.js';
import { shownDuration } from './times.js';

export interface PlotProps {
  /** Start of the first bar. */
  readonly sinceMs: number;
  readonly stepMs: number;
  readonly values: readonly (number | null)[];
  /** Drawn paler, behind `values`. */
  readonly peaks: readonly (number | null)[];
  readonly unit: 'runs' | 'ms';
  /** The chart is hatched up to this time. */
  readonly unknownUntilMs: number;
  /** What the chart shows, for screen readers. */
  readonly label: string;
  /** Called with the index of the bar under the pointer, in this chart or in another one on the page. */
  onPoint(index: number | undefined): void;
  onChoose(index: number): void;
}

const dayMs = 86_400_000;
const multiples = (unit: number, factors: readonly number[]): number[] => factors.map((factor) => factor * unit);

/** The possible distances between the lines of the value axis. */
const increments = {
  runs: Array.from({ length: 12 }, (_, power) => multiples(10 ** power, [1, 2, 5])).flat(),
  ms: [
    ...multiples(1, [1, 2, 5, 10, 20, 50, 100, 200, 500]),
    ...multiples(1_000, [1, 2, 5, 10, 30]),
    ...multiples(60_000, [1, 2, 5, 10, 30]),
    ...multiples(3_600_000, [1, 2, 6, 12]),
    ...multiples(dayMs, [1, 2, 5, 10, 30, 100, 1_000, 10_000]),
  ],
};

function valueLabel(value: number, unit: PlotProps['unit']): string {
  if (unit === 'runs' || value === 0) return value.toLocaleString(languageTag(), { notation: 'compact' });
  return shownDuration(value);
}

/** Shows the month and the day at midnight, and otherwise the time of day. */
function timeLabel(ms: number): string {
  const [day, time] = dayAndTime(ms, browserZone);
  return time === '00:00:00' ? day.slice(5) : time.slice(0, 5);
}

function dataOf({ sinceMs, stepMs, values, peaks }: PlotProps): uPlot.AlignedData {
  return [values.map((_, i) => sinceMs + (i + 0.5) * stepMs), [...peaks], [...values]];
}

function hatch(plot: uPlot, untilMs: number, colour: string): void {
  const { ctx, bbox } = plot;
  const width = Math.min(bbox.width, plot.valToPos(untilMs, 'x', true) - bbox.left);
  if (!(width > 0)) return;
  ctx.save();
  ctx.beginPath();
  ctx.rect(bbox.left, bbox.top, width, bbox.height);
  ctx.clip();
  ctx.beginPath();
  for (let x = bbox.left - bbox.height; x < bbox.left + width; x += 8 * uPlot.pxRatio) {
    ctx.moveTo(x, bbox.top + bbox.height);
    ctx.lineTo(x + bbox.height, bbox.top);
  }
  ctx.strokeStyle = colour;
  ctx.lineWidth = uPlot.pxRatio;
  ctx.stroke();
  ctx.restore();
}

/** `latest` returns the current properties. */
function optionsOf(box: HTMLElement, latest: () => PlotProps): uPlot.Options {
  const style = getComputedStyle(box);
  const line = (): string => style.borderColor;
  const axis = { stroke: () => style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } };
  const bars = { paths: uPlot.paths.bars!({ size: [0.8] }), width: 0, points: { show: false }, fill: () => style.fill };
  const { unit } = latest();
  return {
    ...{ width: box.clientWidth, height: box.clientHeight, ms: 1, padding: [8, 22, 0, 0], legend: { show: false } },
    cursor: { y: false, points: { show: false }, drag: { x: false, y: false }, sync: { key: 'charts' } },
    scales: {
      x: { range: () => [latest().sinceMs, latest().sinceMs + latest().values.length * latest().stepMs] },
      y: { range: (_plot, _min, max) => [0, Math.max(1, (max ?? 0) * 1.05)] },
    },
    axes: [
      { ...axis, size: 22, space: 64, grid: { show: false }, values: (_, splits) => splits.map(timeLabel) },
      {
        ...{ ...axis, size: 60, space: 22, incrs: increments[unit], grid: { stroke: line, width: 1 } },
        values: (_, splits) => splits.map((value) => valueLabel(value, unit)),
      },
    ],
    series: [{}, { ...bars, alpha: 0.4 }, bars],
    hooks: {
      drawAxes: [(plot) => hatch(plot, latest().unknownUntilMs, line())],
      setCursor: [(plot) => latest().onPoint(plot.cursor.idx ?? undefined)],
    },
  };
}

export function Plot(props: PlotProps): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const latest = useRef(props);
  latest.current = props;

  useEffect(() => {
    const element = box.current!;
    const made = new uPlot(
      optionsOf(element, () => latest.current),
      dataOf(latest.current),
      element,
    );
    plot.current = made;
    made.over.addEventListener('click', ({ offsetX }) => latest.current.onChoose(made.posToIdx(offsetX)));
    const sizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: element.clientHeight }));
    sizes.observe(element);
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    const redraw = (): void => made.redraw();
    scheme.addEventListener('change', redraw);
    return () => {
      scheme.removeEventListener('change', redraw);
      sizes.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData(dataOf(latest.current)), [props.values, languageTag()]);

  return <div ref={box} class="plot" role="img" aria-label={props.label} />;
}
