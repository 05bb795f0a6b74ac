import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { NO_VALUE } from "../format";

const HEIGHT = 140;
const MIN_TIME_SPAN_SECONDS = 300;
const TIME_TICK_SECONDS = [60, 120, 300, 600, 900, 1800];
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);
/** The value axis extends this far beyond the highest value. */
const HEADROOM_FACTOR = 1.15;
/** The top of the value axis if all values are zero. */
const IDLE_AXIS_MAX = 4;

/** One value for each time. Null is a gap in the line. */
type Series = (number | null)[];

interface ChartProps {
  title: string;
  /** The times in Unix seconds. */
  times: number[];
  reads: Series;
  writes: Series;
  format: (value: number) => string;
  /** Whether the axis counts bytes, whose round numbers are powers of two. */
  isBinary?: boolean;
}

/** Plots reads and writes over time, and shows their latest values in a legend. */
export function Chart(props: ChartProps) {
  const { title, times, reads, writes, format } = props;
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);

  useEffect(() => {
    const element = container.current!;
    const newPlot = new uPlot(createOptions(element, props), [times, reads, writes], element);
    plot.current = newPlot;

    const observer = new ResizeObserver(([entry]) =>
      newPlot.setSize({ width: entry.contentRect.width, height: HEIGHT }),
    );
    observer.observe(element);
    return () => {
      observer.disconnect();
      newPlot.destroy();
    };
  }, []);

  useEffect(() => {
    plot.current!.setData([times, reads, writes]);
  }, [times, reads, writes]);

  function formatLatest(series: Series): string {
    const latest = series.at(-1) ?? null;
    return latest === null ? NO_VALUE : format(latest);
  }

  return (
    <section class="card chart">
      <h2>{title}</h2>
      <p class="legend">
        <span class="read">
          Read <b>{formatLatest(reads)}</b>
        </span>
        <span class="write">
          Write <b>{formatLatest(writes)}</b>
        </span>
      </p>
      <div ref={container} role="img" aria-label={`${title} over the last hour`} />
    </section>
  );
}

function createOptions(container: HTMLElement, { format, isBinary }: ChartProps): uPlot.Options {
  // A canvas needs resolved colors, and these depend on the theme, so they are read from the legend for each drawing.
  function getLegendColor(selector: string, property: string): string {
    const legendEntry = container.parentElement!.querySelector(selector)!;
    return getComputedStyle(legendEntry).getPropertyValue(property);
  }

  function createLine(legendSelector: string): uPlot.Series {
    return { stroke: () => getLegendColor(legendSelector, "border-left-color"), width: 1.5, points: { show: false } };
  }

  const axisStyle: uPlot.Axis = {
    stroke: () => getLegendColor(".read", "color"),
    ticks: { show: false },
    font: "11px system-ui",
  };
  const timeAxis: uPlot.Axis = {
    ...axisStyle,
    size: 24,
    space: 70,
    incrs: TIME_TICK_SECONDS,
    grid: { show: false },
    values: (_plot, ticks) => ticks.map(formatHourAndMinute),
  };
  const valueAxis: uPlot.Axis = {
    ...axisStyle,
    size: isBinary ? 72 : 52,
    incrs: isBinary ? POWERS_OF_TWO : undefined,
    grid: { stroke: "#8882", width: 1 },
    values: (_plot, ticks) => ticks.map(format),
  };

  // The first series of a plot is always the time, which is not drawn.
  const timeSeries: uPlot.Series = {};
  return {
    width: container.clientWidth,
    height: HEIGHT,
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { range: (_plot, min, max) => [Math.min(min, max - MIN_TIME_SPAN_SECONDS), max] },
      y: { range: (_plot, _min, max) => [0, HEADROOM_FACTOR * max || IDLE_AXIS_MAX] },
    },
    series: [timeSeries, createLine(".read"), createLine(".write")],
    axes: [timeAxis, valueAxis],
  };
}

function formatHourAndMinute(unixSeconds: number): string {
  return new Date(1000 * unixSeconds).toTimeString().slice(0, "HH:MM".length);
}
