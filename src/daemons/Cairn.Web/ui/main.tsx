import { render, type ComponentType } from "preact";
import { useEffect, useErrorBoundary, useRef } from "preact/hooks";
import { ActionDialog } from "./Action";
import { createStore, loginNotice, send, session, useQuery, type Api } from "./api";
import { link, sentence, time } from "./format";
import { Backups } from "./pages/Backups";
import { Clients, Log, Operations, Options, Pgs, Pools } from "./pages/Cluster";
import { Hosts } from "./pages/Hosts";
import { Overview, toneOf } from "./pages/Overview";
import { S3 } from "./pages/S3";
import { Volumes } from "./pages/Volumes";
import { Command, staleQueries } from "./parts";
import "./style.css";

const pages: Record<string, [title: string, page: ComponentType<{ path: string[] }>]> = {
  "": ["Overview", Overview],
  hosts: ["Hosts and disks", Hosts],
  pools: ["Pools", Pools],
  volumes: ["Volumes", Volumes],
  backups: ["Backups", Backups],
  s3: ["S3", S3],
  pgs: ["Placement groups", Pgs],
  operations: ["Operations", Operations],
  clients: ["Clients and roles", Clients],
  options: ["Options", Options],
  log: ["Log", Log],
};

const route = createStore("");
const theme = createStore(localStorage.theme ?? "auto");

function App() {
  const info = session.use();
  return info?.user ? <Console user={info.user} /> : info ? <Login hasOidc={info.has_oidc} /> : null;
}

function Login({ hasOidc }: { hasOidc: boolean }) {
  const notice = loginNotice.use();
  return (
    <main class="login card">
      <h1>
        <img src="/icon.svg" alt="" />
        Cairn
      </h1>
      {notice && (
        <p class="note warn" role="alert">
          {sentence(notice)}
        </p>
      )}
      {hasOidc && (
        <a class="button primary" href="/oidc/login">
          Log in with single sign-on
        </a>
      )}
      <p>{hasOidc ? "Or run" : "To log in, run"} this on a host of the cluster, and open the link that it prints:</p>
      <Command text={`cairn web login ${location.origin}`} />
    </main>
  );
}

function Console({ user }: { user: Api["WebUser"] }) {
  const hash = route.use() || (user.can_read_status ? "" : link("volumes"));
  const [name, ...path] = hash.slice(2).split("/");
  const [, Page] = Object.hasOwn(pages, name) ? pages[name] : pages[""];
  const health = useQuery("/api/overview");
  const [stale] = [...staleQueries.use(), ...(health.stale ? [health.stale] : [])].toSorted(
    (a, b) => a.since - b.since,
  );
  const chosen = theme.use();
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    main.current!.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [hash]);
  return (
    <div class="console">
      <header class="side">
        <a class="brand" href={link()}>
          <img src="/icon.svg" alt="" />
          Cairn
        </a>
        <nav aria-label="Pages">
          {Object.entries(pages).map(([key, [title]]) => (
            <a href={link(key)} aria-current={key === name ? "page" : undefined}>
              {title}
              {!key && health.data && (
                <span
                  class={`dot ${health.stale ? "off" : toneOf(health.data)}`}
                  role="img"
                  aria-label={health.data.sentence}
                />
              )}
            </a>
          ))}
        </nav>
        <div class="account">
          <span title={user.mon}>
            {user.name}
            {user.is_read_only && <span class="muted"> (read-only)</span>}
          </span>
          <select aria-label="Theme" value={chosen} onChange={(e) => setTheme(e.currentTarget.value)}>
            <option value="auto">Auto</option>
            <option value="light">Light</option>
            <option value="dark">Dark</option>
          </select>
          <button onClick={async () => session.set(await send("DELETE", "/api/session"))}>Log out</button>
        </div>
      </header>
      <main ref={main} tabIndex={-1} class={stale ? "stale" : ""}>
        {stale && (
          <p class="note warn banner" role="alert">
            <b>{sentence(stale.reason)}.</b> This is the last known state, from {time(stale.since)}, and may be stale.
          </p>
        )}
        <Guarded key={`${hash} ${chosen}`} Page={Page} path={path} />
      </main>
      <ActionDialog />
    </div>
  );
}

/** A malformed address, or a bug in one page, must not take the navigation with it. */
function Guarded({ Page, path }: { Page: ComponentType<{ path: string[] }>; path: string[] }) {
  const [error] = useErrorBoundary(console.error);
  const Decoded = useRef(() => <Page path={path.map(decodeURIComponent)} />).current;
  return error ? <p class="note bad">This page cannot be shown: {`${error}`}</p> : <Decoded />;
}

function setTheme(name: string) {
  document.documentElement.style.colorScheme = name === "auto" ? "" : name;
  theme.set((localStorage.theme = name));
}

/** The token is in the fragment, which is not sent to servers, and is removed from the history before it is used. */
async function navigate() {
  const token = location.hash.match(/^#login=(.*)/)?.[1];
  if (token) history.replaceState(null, "", "/");
  route.set(location.hash);
  if (!token && session.get()) return;
  const loggedIn =
    token &&
    (await send<Api["SessionInfo"]>("POST", "/api/session", { token }).catch((error) =>
      loginNotice.set(error.message),
    ));
  session.set(loggedIn || (await send("GET", "/api/session")));
}

loginNotice.set(decodeURIComponent(document.cookie.match(/cairn-login-error=([^;]*)/)?.[1] ?? ""));
setTheme(theme.get());
addEventListener("hashchange", navigate);
navigate();
render(<App />, document.body);
