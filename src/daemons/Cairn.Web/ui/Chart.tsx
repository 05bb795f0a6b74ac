import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";

interface Props {
  title: string;
  /** The times in Unix seconds, the reads, and the writes. */
  data: [number[], (number | null)[], (number | null)[]];
  format: (value: number) => string;
  /** Whether the axis counts bytes, whose round numbers are powers of two. */
  isBinary?: boolean;
}

const HEIGHT = 140;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, i) => 2 ** i);

export function Chart({ title, data, format, isBinary }: Props) {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  useEffect(() => {
    // A canvas needs resolved colors, and these depend on the theme.
    const color =
      (selector: string, property = "color") =>
      () =>
        getComputedStyle(box.current!.parentElement!.querySelector(selector)!).getPropertyValue(property);
    const axis = {
      stroke: color(".read"),
      grid: { stroke: "#8882", width: 1 },
      ticks: { show: false },
      font: "11px system-ui",
    };
    const line = (selector: string) => ({
      stroke: color(selector, "border-left-color"),
      width: 1.5,
      points: { show: false },
    });
    const clock = (seconds: number) => new Date(1000 * seconds).toTimeString().slice(0, 5);
    plot.current = new uPlot(
      {
        width: box.current!.clientWidth,
        height: HEIGHT,
        legend: { show: false },
        cursor: { show: false },
        scales: {
          x: { range: (_, min, max) => [Math.min(min, max - 300), max] },
          y: { range: (_, __, max) => [0, 1.15 * max || 4] },
        },
        series: [{}, line(".read"), line(".write")],
        axes: [
          {
            ...axis,
            size: 24,
            space: 70,
            incrs: [60, 120, 300, 600, 900, 1800],
            grid: { show: false },
            values: (_, all) => all.map(clock),
          },
          {
            ...axis,
            size: isBinary ? 72 : 52,
            incrs: isBinary ? POWERS_OF_TWO : undefined,
            values: (_, all) => all.map(format),
          },
        ],
      },
      data,
      box.current!,
    );
    const resized = new ResizeObserver(([entry]) =>
      plot.current!.setSize({ width: entry.contentRect.width, height: HEIGHT }),
    );
    resized.observe(box.current!);
    return () => {
      resized.disconnect();
      plot.current!.destroy();
    };
  }, []);
  useEffect(() => plot.current!.setData(data), [data]);

  const latest = (series: 1 | 2) => (data[series].at(-1) == null ? "–" : format(data[series].at(-1)!));
  return (
    <section class="card chart">
      <h2>{title}</h2>
      <p class="legend">
        <span class="read">
          Read <b>{latest(1)}</b>
        </span>
        <span class="write">
          Write <b>{latest(2)}</b>
        </span>
      </p>
      <div ref={box} role="img" aria-label={`${title} over the last hour`} />
    </section>
  );
}
