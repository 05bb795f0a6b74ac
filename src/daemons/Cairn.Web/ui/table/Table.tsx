import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Column } from "./columns";
import { Grid } from "./Grid";
import { filterRows, sortRows, type SortOrder } from "./rows";
import { useSelection } from "./useSelection";

const ROWS_PER_PAGE = 50;

interface TableProps<Row> {
  /** What the rows are, in the plural, for screen readers. */
  name: string;
  rows: Row[];
  columns: Column<Row>[];
  /** Identifies a row. By default, the value of the first column does. */
  getId?: (row: Row) => string;
  /** Returns the buttons for the selected rows. Without them, rows cannot be selected. */
  actions?: (selected: Row[]) => ComponentChildren;
  /** Replaces the filter, for a list that the server searches. */
  search?: ComponentChildren;
  /** What is shown if there are no rows. */
  emptyText: string;
}

/** A table whose rows can be filtered, sorted and selected. It shows one page of them at a time. */
export function Table<Row>(props: TableProps<Row>) {
  const { name, rows, columns, actions, search, emptyText } = props;
  const getId = props.getId ?? ((row: Row) => String(columns[0].value(row)));

  const [filter, setFilter] = useState("");
  const [order, setOrder] = useState<SortOrder>();
  const [requestedPage, setRequestedPage] = useState(0);
  const selection = useSelection(getId);

  if (rows.length === 0 && !search) {
    return <p class="empty">{emptyText}</p>;
  }

  const matchingRows = sortRows(filterRows(rows, columns, filter), columns, order);

  // An action never applies to a row that the filter hides.
  const selectedRows = matchingRows.filter(selection.includes);

  // The requested page no longer exists if the filter or the server has removed rows.
  const lastPage = Math.max(0, Math.ceil(matchingRows.length / ROWS_PER_PAGE) - 1);
  const page = Math.min(requestedPage, lastPage);
  const pageRows = matchingRows.slice(page * ROWS_PER_PAGE, (page + 1) * ROWS_PER_PAGE);

  const noMatchText = rows.length > 0 ? "Nothing matches the filter." : emptyText;
  return (
    <div class="table">
      <div class="toolbar">
        {search ?? (
          <input
            type="search"
            placeholder="Filter"
            aria-label={`Filter ${name}`}
            value={filter}
            onInput={(event) => setFilter(event.currentTarget.value)}
          />
        )}
        {actions && (
          <fieldset class="buttons" disabled={selectedRows.length === 0} aria-label={`Selected ${name}`}>
            <span class="muted">{selectedRows.length} selected</span>
            {actions(selectedRows)}
          </fieldset>
        )}
      </div>
      {pageRows.length === 0 && <p class="empty">{noMatchText}</p>}
      {pageRows.length > 0 && (
        <Grid
          name={name}
          rows={pageRows}
          columns={columns}
          getId={getId}
          selection={actions ? selection : undefined}
          order={order}
          onSort={setOrder}
        />
      )}
      {lastPage > 0 && <Pager page={page} rowCount={matchingRows.length} onChange={setRequestedPage} />}
    </div>
  );
}

interface PagerProps {
  /** The current page, counted from zero. */
  page: number;
  /** The number of rows on all pages. */
  rowCount: number;
  onChange: (page: number) => void;
}

function Pager({ page, rowCount, onChange }: PagerProps) {
  const firstRow = page * ROWS_PER_PAGE + 1;
  const lastRow = Math.min(rowCount, (page + 1) * ROWS_PER_PAGE);
  return (
    <div class="buttons pages">
      <span class="muted">
        {firstRow}–{lastRow} of {rowCount.toLocaleString("en")}
      </span>
      <button disabled={page === 0} onClick={() => onChange(page - 1)}>
        Previous
      </button>
      <button disabled={lastRow === rowCount} onClick={() => onChange(page + 1)}>
        Next
      </button>
    </div>
  );
}
