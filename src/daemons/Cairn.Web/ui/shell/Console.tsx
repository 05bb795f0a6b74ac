import { useEffect, useErrorBoundary, useRef } from "preact/hooks";
import { OpenActionDialog } from "../actions/ActionDialog";
import type { Api } from "../api/types";
import { useQuery, type Query, type Staleness } from "../api/useQuery";
import { staleQueries } from "../components/Loaded";
import { capitalize, formatTime } from "../format";
import { linkTo, parseRoute, type Route } from "../routes";
import { useStore } from "../store";
import { OVERVIEW, PAGES } from "./pages";
import { Sidebar } from "./Sidebar";
import { theme } from "./theme";

interface ConsoleProps {
  user: Api["WebUser"];
  /** The fragment of the address, which is empty on the start page. */
  hash: string;
}

/** Everything that a user who is logged in sees: the sidebar, the current page, and the dialog of an action. */
export function Console({ user, hash }: ConsoleProps) {
  // The overview would be empty for a user who cannot read the status.
  const startAddress = user.can_read_status ? "" : linkTo("volumes");
  const address = hash || startAddress;
  const route = parseRoute(address);

  const overview = useQuery("/api/overview");
  const staleness = useOldestStaleness(overview);
  const themeName = useStore(theme);

  // As after loading a new document, the focus and the scroll position move to the start of a new page.
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    main.current!.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [address]);

  // The key recreates the page for each address, and for each theme so that the charts are drawn in its colors.
  return (
    <div class="console">
      <Sidebar user={user} currentPageName={route.pageName} overview={overview} />
      <main ref={main} tabIndex={-1} class={staleness ? "stale" : ""}>
        {staleness && <StaleBanner {...staleness} />}
        <PageErrorBoundary key={`${address} ${themeName}`} {...route} />
      </main>
      <OpenActionDialog />
    </div>
  );
}

/** Returns the staleness of the oldest data on the screen, or undefined if all of it is current. */
function useOldestStaleness(overview: Query<unknown>): Staleness | undefined {
  const all = [...useStore(staleQueries)];
  if (overview.stale) {
    all.push(overview.stale);
  }
  return all.toSorted((left, right) => left.since - right.since).at(0);
}

function StaleBanner({ reason, since }: Staleness) {
  return (
    <p class="note warn banner" role="alert">
      <b>{capitalize(reason)}.</b> This is the last known state, from {formatTime(since)}, and may be stale.
    </p>
  );
}

/** Keeps the navigation usable if the address is malformed, or a page has a bug. */
function PageErrorBoundary(route: Route) {
  const [error] = useErrorBoundary(console.error);
  if (error) {
    return <p class="note bad">This page cannot be shown: {String(error)}</p>;
  }
  return <RoutedPage {...route} />;
}

/** Decodes the address inside of the error boundary, which only catches the errors of its children. */
function RoutedPage({ pageName, encodedPath }: Route) {
  const page = PAGES.find((entry) => entry.name === pageName) ?? OVERVIEW;
  return <page.component path={encodedPath.map(decodeURIComponent)} />;
}
