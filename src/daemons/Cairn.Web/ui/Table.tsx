import type { ComponentChildren as Children } from "preact";
import { useState } from "preact/hooks";
import { collator } from "./format";

const PAGE_ROWS = 50;

/** The value sorts and filters the rows. It is also what the cell shows, unless there is a function for that. */
export type Column<T> = [title: string, value: (row: T) => string | number, show?: (row: T) => Children];

interface Props<T> {
  name: string;
  rows: T[];
  columns: Column<T>[];
  /** Default: the value of the first column. */
  id?: (row: T) => string;
  /** The buttons for the selected rows. Without them, rows cannot be selected. */
  actions?: (selected: T[]) => Children;
  /** Replaces the filter, for a list that the server searches. */
  search?: Children;
  empty: string;
}

export function Table<T>({
  name,
  rows,
  columns,
  id = (row) => `${columns[0][1](row)}`,
  actions,
  search,
  empty,
}: Props<T>) {
  const [filter, setFilter] = useState("");
  const [sort, setSort] = useState<{ column: number; sign: number }>();
  const [wantedPage, setPage] = useState(0);
  const [marked, setMarked] = useState(new Set<string>());

  const words = filter.toLowerCase().split(" ").filter(Boolean);
  const shown = rows.filter((row) =>
    words.every((word) =>
      columns.some(([, value]) => {
        const text = value(row);
        return typeof text === "string" && text.toLowerCase().includes(word);
      }),
    ),
  );
  if (sort) {
    const value = columns[sort.column][1];
    const compare = (a: string | number, b: string | number) =>
      typeof a === "number" ? a - +b : collator.compare(a, `${b}`);
    shown.sort((a, b) => sort.sign * compare(value(a), value(b)));
  }

  // An action never applies to a row that the filter hides.
  const selected = marked.size ? shown.filter((row) => marked.has(id(row))) : [];
  const page = Math.min(wantedPage, Math.max(0, Math.ceil(shown.length / PAGE_ROWS) - 1));
  const visible = shown.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS);
  const isNumeric = columns.map(([, value]) => rows.length > 0 && typeof value(rows[0]) === "number");
  const mark = (changed: T[], isOn: boolean) =>
    setMarked(
      new Set(
        isOn ? [...marked, ...changed.map(id)] : [...marked].filter((key) => !changed.some((row) => id(row) === key)),
      ),
    );
  const checkbox = (label: string, of: T[]) => (
    <input
      type="checkbox"
      aria-label={label}
      checked={of.every((row) => marked.has(id(row)))}
      onChange={(e) => mark(of, e.currentTarget.checked)}
    />
  );

  if (!rows.length && !search) return <p class="empty">{empty}</p>;
  return (
    <div class="table">
      <div class="toolbar">
        {search ?? (
          <input
            type="search"
            placeholder="Filter"
            aria-label={`Filter ${name}`}
            value={filter}
            onInput={(e) => setFilter(e.currentTarget.value)}
          />
        )}
        {actions && (
          <fieldset class="buttons" disabled={!selected.length} aria-label={`Selected ${name}`}>
            <span class="muted">{selected.length} selected</span>
            {actions(selected)}
          </fieldset>
        )}
      </div>
      {!shown.length ? (
        <p class="empty">{rows.length ? "Nothing matches the filter." : empty}</p>
      ) : (
        <div class="scroll" tabIndex={0} role="group" aria-label={name}>
          <table aria-label={name}>
            <thead>
              <tr>
                {actions && <td class="select">{checkbox("Select this page", visible)}</td>}
                {columns.map(([title], column) => (
                  <th
                    class={isNumeric[column] ? "number" : ""}
                    aria-sort={sort?.column !== column ? undefined : sort.sign > 0 ? "ascending" : "descending"}
                  >
                    <button
                      onClick={() =>
                        setSort({ column, sign: sort?.column === column ? -sort.sign : isNumeric[column] ? -1 : 1 })
                      }
                    >
                      {title}
                    </button>
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {visible.map((row) => (
                <tr key={id(row)}>
                  {actions && <td class="select">{checkbox(`Select ${columns[0][1](row)}`, [row])}</td>}
                  {columns.map(([title, value, show = value], column) => (
                    <td
                      class={isNumeric[column] ? "number" : `${value(row)}`.length < 26 ? "short" : ""}
                      data-title={title}
                    >
                      {show(row)}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      {shown.length > PAGE_ROWS && (
        <div class="buttons pages">
          <span class="muted">
            {page * PAGE_ROWS + 1}–{page * PAGE_ROWS + visible.length} of {shown.length.toLocaleString("en")}
          </span>
          <button disabled={page === 0} onClick={() => setPage(page - 1)}>
            Previous
          </button>
          <button disabled={(page + 1) * PAGE_ROWS >= shown.length} onClick={() => setPage(page + 1)}>
            Next
          </button>
        </div>
      )}
    </div>
  );
}
