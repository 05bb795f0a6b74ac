import { send } from "../api/request";
import { session } from "../api/session";
import type { Api } from "../api/types";
import type { Query } from "../api/useQuery";
import { linkTo } from "../routes";
import { useStore } from "../store";
import { SEVERITY_TONES } from "../tone";
import { OVERVIEW, PAGES } from "./pages";
import { setTheme, theme } from "./theme";

interface SidebarProps {
  user: Api["WebUser"];
  currentPageName: string;
  overview: Query<Api["Overview"]>;
}

/** The navigation and the user's account. */
export function Sidebar({ user, currentPageName, overview }: SidebarProps) {
  return (
    <header class="side">
      <a class="brand" href={linkTo()}>
        <img src="/icon.svg" alt="" />
        Cairn
      </a>
      <nav aria-label="Pages">
        {PAGES.map((page) => (
          <a href={linkTo(page.name)} aria-current={page.name === currentPageName ? "page" : undefined}>
            {page.title}
            {page === OVERVIEW && <HealthDot {...overview} />}
          </a>
        ))}
      </nav>
      <div class="account">
        <span title={user.mon}>
          {user.name}
          {user.is_read_only && <span class="muted"> (read-only)</span>}
        </span>
        <ThemeSelector />
        <button onClick={logOut}>Log out</button>
      </div>
    </header>
  );
}

/** Shows the condition of the cluster on every page. */
function HealthDot({ data, stale }: Query<Api["Overview"]>) {
  if (!data) {
    return null;
  }
  const tone = stale ? "off" : SEVERITY_TONES[data.severity];
  return <span class={`dot ${tone}`} role="img" aria-label={data.sentence} />;
}

function ThemeSelector() {
  const themeName = useStore(theme);
  return (
    <select aria-label="Theme" value={themeName} onChange={(event) => setTheme(event.currentTarget.value)}>
      <option value="auto">Auto</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  );
}

async function logOut() {
  const sessionInfo = await send<Api["SessionInfo"]>("DELETE", "/api/session");
  session.set(sessionInfo);
}
