import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { Query, Staleness } from "../api/useQuery";
import { capitalize } from "../format";
import { Store } from "../store";

/** The queries on the page that show only their last known state. The console shows one banner for all of them. */
export const staleQueries = new Store<Staleness[]>([]);

interface LoadedProps<Data> {
  query: Query<Data>;
  children: (data: Data) => ComponentChildren;
}

/** Renders its children with the data of a query. Without data, it shows the error, or that the query is loading. */
export function Loaded<Data>({ query, children }: LoadedProps<Data>) {
  useReportStaleness(query.stale);

  if (query.data !== undefined) {
    return <>{children(query.data)}</>;
  }
  if (query.error) {
    return (
      <p class="note" role="status">
        {capitalize(query.error.message)}
      </p>
    );
  }
  return (
    <p class="empty" aria-busy="true">
      Loading…
    </p>
  );
}

/** Keeps a query in `staleQueries` for as long as it is stale and on the page. */
function useReportStaleness(staleness: Staleness | undefined) {
  useEffect(() => {
    if (!staleness) {
      return;
    }
    staleQueries.set([...staleQueries.get(), staleness]);
    return () => {
      const others = staleQueries.get().filter((other) => other !== staleness);
      staleQueries.set(others);
    };
  }, [staleness]);
}
