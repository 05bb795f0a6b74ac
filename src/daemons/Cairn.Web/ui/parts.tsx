import type { ComponentChildren as Children } from "preact";
import { useEffect, useState } from "preact/hooks";
import { createStore, type Query } from "./api";
import { percent, sentence } from "./format";

export type Tone = "ok" | "warn" | "bad" | "info" | "off";

/** The queries on the page that show only their last known state. */
export const staleQueries = createStore<NonNullable<Query<unknown>["stale"]>[]>([]);

export function Page(props: { title: string; parent?: [string, string]; actions?: Children; children: Children }) {
  useEffect(() => void (document.title = `${props.title} · Cairn`), [props.title]);
  return (
    <>
      <header class="title">
        <h1>
          {props.parent && (
            <>
              <a href={props.parent[1]}>{props.parent[0]}</a> /{" "}
            </>
          )}
          <bdi>{props.title}</bdi>
        </h1>
        <div class="buttons">{props.actions}</div>
      </header>
      {props.children}
    </>
  );
}

export const Card = (props: { title?: string; actions?: Children; children: Children }) => (
  <section class="card">
    {props.title && (
      <header>
        <h2>{props.title}</h2>
        <div class="buttons">{props.actions}</div>
      </header>
    )}
    {props.children}
  </section>
);

export function Loaded<T>(props: { query: Query<T>; children: (data: T) => Children }) {
  const { data, error, stale } = props.query;
  useEffect(() => {
    if (!stale) return;
    staleQueries.set([...staleQueries.get(), stale]);
    return () => staleQueries.set(staleQueries.get().filter((other) => other !== stale));
  }, [stale]);
  return data !== undefined ? (
    <>{props.children(data)}</>
  ) : error ? (
    <p class="note" role="status">
      {sentence(error.message)}
    </p>
  ) : (
    <p class="empty" aria-busy="true">
      Loading…
    </p>
  );
}

export const Badge = (props: { tone: Tone; children: Children }) => (
  <span class={`badge ${props.tone}`}>{props.children}</span>
);

export const fullness = (share: number): Tone => (share >= 0.95 ? "bad" : share >= 0.85 ? "warn" : "ok");

export const Meter = ({ share, label, tone = fullness(share) }: { share: number; label: string; tone?: Tone }) => (
  <span class={`meter ${tone}`} role="meter" aria-label={label} aria-valuenow={Math.round(100 * share)}>
    <span style={{ width: percent(Math.min(1, share)) }} />
  </span>
);

export const Usage = ({ share, tone }: { share: number; tone?: Tone }) => (
  <span class="usage">
    <Meter share={share} tone={tone} label={tone ? "Progress" : "Used"} />
    {percent(share)}
  </span>
);

export const Facts = ({ items }: { items: Record<string, Children> }) => (
  <dl class="facts">
    {Object.entries(items).map(
      ([name, value]) =>
        value && (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ),
    )}
  </dl>
);

export function Command({ text }: { text: string }) {
  const [copied, setCopied] = useState("");
  return (
    <div class="command">
      <pre>{text}</pre>
      <button type="button" onClick={() => navigator.clipboard.writeText(text).then(() => setCopied(text))}>
        {copied === text ? "Copied" : "Copy"}
      </button>
    </div>
  );
}

/** Shows a section of a guide. It needs no more of Markdown than code, bold text, lists and paragraphs. */
export const Guide = ({ text }: { text: string }) => (
  <>
    {text
      .replace(/<!--.*?-->/gs, "")
      .split(/^ *```\w*$/m)
      .map((block, i) =>
        i % 2 ? (
          <div>
            <h3>An example; check its names before you run it</h3>
            <pre>{block.trim()}</pre>
          </div>
        ) : (
          block
            .replace(/\[([^\]]+)\]\([^)]+\)/g, "$1")
            .split(/\n\n|^ *- /m)
            .filter((paragraph) => paragraph.trim())
            .map((paragraph) => (
              <p>
                {paragraph
                  .split(/(`[^`]+`|\*\*[^*]+\*\*)/)
                  .map((part) =>
                    /^`.+`$/s.test(part) ? (
                      <code>{part.slice(1, -1)}</code>
                    ) : /^\*\*.+\*\*$/.test(part) ? (
                      <b>{part.slice(2, -2)}</b>
                    ) : (
                      part
                    ),
                  )}
              </p>
            ))
        ),
      )}
  </>
);
