function scale(value: number, base: number, units: string[]) {
  const power = Math.min(units.length - 1, Math.max(0, Math.floor(Math.log(Math.abs(value) || 1) / Math.log(base))));
  const scaled = value / base ** power;
  return `${Number(scaled.toFixed(Math.abs(scaled) < 100 ? 1 : 0))}${units[power]}`;
}

export const collator = new Intl.Collator("en", { numeric: true });
export const bytes = (value: number) => scale(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB", " EiB"]);
export const count = (value: number) => scale(value, 1000, ["", "k", "M", "G"]);
export const percent = (share: number) => `${Math.round(100 * share)}%`;
export const plural = (n: number, noun: string) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
export const sentence = (text: string) => (/^[a-z]+[ ,]/.test(text) ? text[0].toUpperCase() + text.slice(1) : text);
export const sum = <T>(items: T[], get: (item: T) => number) => items.reduce((total, item) => total + get(item), 0);

export function duration(seconds: number) {
  const units = [
    ["year", 31_536_000],
    ["month", 2_592_000],
    ["day", 86_400],
    ["hour", 3600],
    ["minute", 60],
  ] as const;
  const [name, length] = units.find(([, length]) => seconds >= 2 * length) ?? ["second", 1];
  return plural(Math.max(0, Math.round(seconds / length)), name);
}

/** Formats a time in the browser's zone, as in ISO 8601. The Swedish locale writes it that way. */
const timeFormat = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" });
export const time = (value: number | string) => timeFormat.format(new Date(value));
export const ago = (value: number | string) => `${duration((Date.now() - new Date(value).getTime()) / 1000)} ago`;

export const link = (...parts: string[]) => `#/${parts.map(encodeURIComponent).join("/")}`;
