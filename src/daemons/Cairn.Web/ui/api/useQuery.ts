import { useEffect, useState } from "preact/hooks";
import { Store, useStore } from "../store";
import { request, type RequestError } from "./request";
import type { ApiPath, ResponseOf } from "./types";

/** The server sends each query to the cluster at most every two seconds, however often it is asked. */
const POLL_INTERVAL_MS = 1500;
const FIRST_REQUEST_TIMEOUT_MS = 25_000;
const REFRESH_TIMEOUT_MS = 8000;
const HTTP_NOT_MODIFIED = 304;

/** Why data is only the last known state. */
export interface Staleness {
  reason: string;
  /** When the data was last current, in Unix milliseconds. */
  since: number;
}

/** The latest result of a query. While it is loading, it has neither data nor an error. */
export interface Query<Data> {
  data?: Data;
  error?: RequestError;
  /** Set if the data is only the last known state. */
  stale?: Staleness;
}

/** A result with the URL that it belongs to, so that it is not shown after the query's parameters have changed. */
interface QueryState<Data> extends Query<Data> {
  url?: string;
}

type UpdateState<Data> = (update: (previous: QueryState<Data>) => QueryState<Data>) => void;

/** Every query starts again when this number changes. */
const revision = new Store(0);

/** Makes every query ask the server again at once, as is needed after an action. */
export function refreshQueries() {
  revision.set(revision.get() + 1);
}

/** Returns the result of a query, and keeps it up to date while the tab is visible. */
export function useQuery<Path extends ApiPath>(
  path: Path,
  parameters: Record<string, string> = {},
): Query<ResponseOf<Path>> {
  const url = `${path}?${new URLSearchParams(parameters)}`;
  const [state, setState] = useState<QueryState<ResponseOf<Path>>>({});
  const currentRevision = useStore(revision);

  useEffect(() => {
    const poller = new Poller(url, setState);
    poller.start();
    return () => poller.stop();
  }, [url, currentRevision]);

  return state.url === url ? state : {};
}

/** Requests one URL repeatedly, and passes the results to the state of a component. */
class Poller<Data> {
  private readonly stopped = new AbortController();
  private timer = 0;
  /** Identifies the latest data, so that the server need not send it again. It is empty at first and after errors. */
  private etag = "";
  /** When the latest data was current, in Unix milliseconds. */
  private dataTime = Date.now();

  constructor(
    private readonly url: string,
    private readonly updateState: UpdateState<Data>,
  ) {}

  /** Sends the first request, even if the tab is hidden. */
  async start() {
    await this.refresh();
    this.scheduleNextPoll();
  }

  stop() {
    this.stopped.abort();
    clearTimeout(this.timer);
  }

  private scheduleNextPoll() {
    if (!this.stopped.signal.aborted) {
      this.timer = window.setTimeout(() => this.poll(), POLL_INTERVAL_MS);
    }
  }

  private async poll() {
    if (!document.hidden) {
      await this.refresh();
    }
    this.scheduleNextPoll();
  }

  private async refresh() {
    try {
      const timeout = AbortSignal.timeout(this.etag ? REFRESH_TIMEOUT_MS : FIRST_REQUEST_TIMEOUT_MS);
      const signal = AbortSignal.any([this.stopped.signal, timeout]);
      const response = await request(this.url, { headers: { "If-None-Match": this.etag }, signal });
      await this.handleResponse(response);
    } catch (error) {
      if (!this.stopped.signal.aborted) {
        this.handleError(error as RequestError);
      }
    }
  }

  private async handleResponse(response: Response) {
    const newData: Data | undefined = response.status === HTTP_NOT_MODIFIED ? undefined : await response.json();
    const ageSeconds = Number(response.headers.get("Cairn-Age"));
    this.etag = response.headers.get("ETag")!;
    this.dataTime = Date.now() - 1000 * ageSeconds;

    const staleReason = response.headers.get("Cairn-Stale");
    const stale = staleReason ? { reason: decodeURIComponent(staleReason), since: this.dataTime } : undefined;
    this.updateState((previous) => {
      // Returning the same state keeps the component from being rendered again.
      const isUnchanged = !newData && !stale && !previous.stale;
      return isUnchanged ? previous : { url: this.url, data: newData ?? previous.data, stale };
    });
  }

  /** If the console did not answer, the data remains as the last known state. Any other error replaces the data. */
  private handleError(error: RequestError) {
    this.etag = "";
    this.updateState((previous) => {
      const hasData = previous.url === this.url && previous.data;
      const isUnanswered = !error.status;
      if (hasData && isUnanswered) {
        return { ...previous, stale: { reason: error.message, since: this.dataTime } };
      }
      return { url: this.url, error };
    });
  }
}
