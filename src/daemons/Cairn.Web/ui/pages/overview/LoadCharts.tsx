import type { Api } from "../../api/types";
import { Chart } from "../../components/Chart";
import { formatOperationRate, formatThroughput } from "../../format";

/** A longer interval between two samples means that the cluster did not answer. */
const MAX_SAMPLE_INTERVAL_SECONDS = 20;

type Sample = Api["LoadSample"];

/** A point on the time axis. Without a sample, it interrupts the lines. */
interface Point {
  unixSeconds: number;
  sample?: Sample;
}

interface LoadChartsProps {
  samples: Sample[];
}

/** Plots the operations, the throughput and the latency of the cluster's clients. */
export function LoadCharts({ samples }: LoadChartsProps) {
  const points = markOutages(samples);
  const times = points.map((point) => point.unixSeconds);

  function getSeries(measure: keyof Sample) {
    return points.map((point) => point.sample?.[measure] ?? null);
  }

  return (
    <div class="columns">
      <Chart
        title="IOPS"
        times={times}
        reads={getSeries("read_ops")}
        writes={getSeries("write_ops")}
        format={formatOperationRate}
      />
      <Chart
        title="Throughput"
        times={times}
        reads={getSeries("read_bytes")}
        writes={getSeries("write_bytes")}
        format={formatThroughput}
        isBinary
      />
      <Chart
        title="Latency"
        times={times}
        reads={getSeries("read_ms")}
        writes={getSeries("write_ms")}
        format={formatRoundedLatency}
      />
    </div>
  );
}

/** Returns a point for each sample, and an empty one at the end of each outage. */
function markOutages(samples: Sample[]): Point[] {
  const points: Point[] = [];
  for (const sample of samples) {
    const previous = points.at(-1);
    if (previous && sample.unix_seconds - previous.unixSeconds > MAX_SAMPLE_INTERVAL_SECONDS) {
      points.push({ unixSeconds: sample.unix_seconds - 1 });
    }
    points.push({ unixSeconds: sample.unix_seconds, sample });
  }
  return points;
}

/** Rounds to two significant digits. The conversion back to a number removes trailing zeros and exponents. */
function formatRoundedLatency(milliseconds: number): string {
  return `${Number(milliseconds.toPrecision(2))} ms`;
}
