import { useEffect, useState } from "preact/hooks";
// 'npm run check' generates this file from the server's OpenAPI document.
import type { components, paths } from "../obj/api";

export type Api = components["schemas"];
type Answer<P extends keyof paths> = paths[P]["get"] extends {
  responses: { 200: { content: { "application/json": infer T } } };
}
  ? T
  : never;

/** The server sends each query to the cluster at most every two seconds, however often it is asked. */
const POLL_MS = 1500;
const NO_ANSWER = "the console is not answering";

export class Failure extends Error {
  constructor(
    /** The HTTP status, or 0 if the console did not answer. */
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** A value that components can subscribe to. */
export function createStore<T>(value: T) {
  const listeners = new Set<(value: T) => void>();
  return {
    get: () => value,
    set(next: T) {
      value = next;
      listeners.forEach((listener) => listener(next));
    },
    use() {
      const [, render] = useState(value);
      useEffect(() => {
        listeners.add(render);
        render(value);
        return () => void listeners.delete(render);
      }, []);
      return value;
    },
  };
}

export const session = createStore<Api["SessionInfo"] | undefined>(undefined);
export const loginNotice = createStore("");
/** Increases after each action, so that every query asks again at once. */
export const changes = createStore(0);

async function request(path: string, init: RequestInit) {
  const response = await fetch(path, { cache: "no-store", ...init }).catch(() => {
    throw new Failure(0, NO_ANSWER);
  });
  if (response.status < 400) return response;
  const error: Api["ApiError"] | undefined = await response.json().catch(() => undefined);
  const current = session.get();
  if (response.status === 401 && current?.user) {
    loginNotice.set("your session has ended");
    session.set({ ...current, user: null });
  }
  throw error ? new Failure(response.status, error.message) : new Failure(0, NO_ANSWER);
}

export async function send<T>(method: string, path: string, body?: unknown): Promise<T> {
  const headers = { "Cairn-Console": "1", "Content-Type": "application/json" };
  return (await request(path, { method, headers, body: JSON.stringify(body) })).json();
}

export interface Query<T> {
  data?: T;
  error?: Failure;
  /** Set if the data is only the last known state. */
  stale?: { reason: string; since: number };
}

/** Keeps a query up to date while the tab is visible. */
export function useQuery<P extends keyof paths>(path: P, parameters: Record<string, string> = {}): Query<Answer<P>> {
  const url = `${path}?${new URLSearchParams(parameters)}`;
  const [state, setState] = useState<Query<Answer<P>> & { url?: string }>({});
  const revision = changes.use();
  useEffect(() => {
    const stopped = new AbortController();
    let [etag, since, timer] = ["", Date.now(), 0];
    async function poll(isFirst = false) {
      try {
        if (isFirst || !document.hidden) {
          const signal = AbortSignal.any([stopped.signal, AbortSignal.timeout(etag ? 8000 : 25000)]);
          const response = await request(url, { headers: { "If-None-Match": etag }, signal });
          const data = response.status === 304 ? undefined : await response.json();
          const reason = response.headers.get("Cairn-Stale");
          etag = response.headers.get("ETag")!;
          since = Date.now() - 1000 * Number(response.headers.get("Cairn-Age"));
          const stale = reason ? { reason: decodeURIComponent(reason), since } : undefined;
          setState((old) => (data || stale || old.stale ? { url, data: data ?? old.data, stale } : old));
        }
      } catch (error) {
        if (stopped.signal.aborted) return;
        const failure = error as Failure;
        etag = "";
        setState((old) =>
          old.url === url && old.data && !failure.status
            ? { ...old, stale: { reason: failure.message, since } }
            : { url, error: failure },
        );
      }
      if (!stopped.signal.aborted) timer = window.setTimeout(poll, POLL_MS);
    }
    poll(true);
    return () => {
      stopped.abort();
      clearTimeout(timer);
    };
  }, [url, revision]);
  return state.url === url ? state : {};
}
