const BYTE_UNITS = [" B", " KiB", " MiB", " GiB", " TiB", " PiB", " EiB"];
const COUNT_UNITS = ["", "k", "M", "G"];

/** The length of a day, for converting days to the unit of `formatDuration`. */
export const SECONDS_PER_DAY = 86_400;

const SECOND = { name: "second", seconds: 1 };
const LONGER_TIME_UNITS = [
  { name: "year", seconds: 365 * SECONDS_PER_DAY },
  { name: "month", seconds: 30 * SECONDS_PER_DAY },
  { name: "day", seconds: SECONDS_PER_DAY },
  { name: "hour", seconds: 3600 },
  { name: "minute", seconds: 60 },
];

/** The Swedish locale writes times as ISO 8601 does. */
const ISO_TIME_FORMAT = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" });

/** What is shown in place of a value that is absent. */
export const NO_VALUE = "–";

/** Formats a number in the largest unit that it reaches. Each unit is `base` times as large as the one before it. */
function formatWithUnit(value: number, base: number, units: string[]): string {
  const magnitude = Math.floor(Math.log(Math.abs(value) || 1) / Math.log(base));
  const unitIndex = Math.min(units.length - 1, Math.max(0, magnitude));
  const scaled = value / base ** unitIndex;
  const decimals = Math.abs(scaled) < 100 ? 1 : 0;

  // The conversion back to a number removes a trailing ".0".
  return `${Number(scaled.toFixed(decimals))}${units[unitIndex]}`;
}

/** Formats a size, such as "1.5 GiB". */
export function formatBytes(bytes: number): string {
  return formatWithUnit(bytes, 1024, BYTE_UNITS);
}

/** Formats a number briefly, such as "12.3k". */
export function formatCount(count: number): string {
  return formatWithUnit(count, 1000, COUNT_UNITS);
}

/** Formats a number of operations per second, such as "1.2k/s". */
export function formatOperationRate(operationsPerSecond: number): string {
  return `${formatCount(operationsPerSecond)}/s`;
}

/** Formats a number of bytes per second, such as "40 MiB/s". */
export function formatThroughput(bytesPerSecond: number): string {
  return `${formatBytes(bytesPerSecond)}/s`;
}

/** Formats a latency, such as "2.5 ms". */
export function formatLatency(milliseconds: number): string {
  return `${milliseconds.toFixed(1)} ms`;
}

/** Formats a fraction, such as "25%" for 0.25. */
export function formatPercent(fraction: number): string {
  return `${Math.round(100 * fraction)}%`;
}

/** Formats a number of things, such as "1 replica" or "3 replicas". */
export function pluralize(count: number, noun: string): string {
  const suffix = count === 1 ? "" : "s";
  return `${count.toLocaleString("en")} ${noun}${suffix}`;
}

/** Capitalizes a message if it starts with an ordinary word. A name such as "osd.3" is left as it is. */
export function capitalize(text: string): string {
  const startsWithWord = /^[a-z]+[ ,]/.test(text);
  return startsWithWord ? text[0].toUpperCase() + text.slice(1) : text;
}

/** Formats a duration in the largest unit that fits into it twice, such as "36 hours". */
export function formatDuration(seconds: number): string {
  const unit = LONGER_TIME_UNITS.find((candidate) => seconds >= 2 * candidate.seconds) ?? SECOND;
  const count = Math.max(0, Math.round(seconds / unit.seconds));
  return pluralize(count, unit.name);
}

/** Formats a time, given in Unix milliseconds or in ISO 8601, in the browser's zone. */
export function formatTime(time: number | string): string {
  return ISO_TIME_FORMAT.format(new Date(time));
}

/** Formats how long ago a time was, such as "3 days ago". */
export function formatAge(time: number | string): string {
  const ageMs = Date.now() - new Date(time).getTime();
  return `${formatDuration(ageMs / 1000)} ago`;
}

/** Formats the IDs of OSDs, such as "osd.1 osd.4". */
export function formatOsds(ids: number[]): string {
  return ids.map((id) => `osd.${id}`).join(" ");
}

/** Formats the space that a volume or a snapshot uses. It is missing while the OSDs do not know it. */
export function formatUsedBytes(bytes: number | null | undefined): string {
  return typeof bytes === "number" ? formatBytes(bytes) : "unknown";
}
