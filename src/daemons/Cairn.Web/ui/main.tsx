// This is the entry point of the console. It handles the address and the login, and renders the application.
import { render } from "preact";
import { send } from "./api/request";
import { describeLoginError, loginNotice, session } from "./api/session";
import type { Api } from "./api/types";
import { Console } from "./shell/Console";
import { Login } from "./shell/Login";
import { setTheme, theme } from "./shell/theme";
import { Store, useStore } from "./store";
import "./style.css";

/** The fragment of the address, which selects the page. */
const locationHash = new Store("");

function App() {
  const sessionInfo = useStore(session);
  const hash = useStore(locationHash);
  if (!sessionInfo) {
    return null;
  }
  if (!sessionInfo.user) {
    return <Login hasOidc={sessionInfo.has_oidc} />;
  }
  return <Console user={sessionInfo.user} hash={hash} />;
}

/**
 * Shows the page that the address names. A login link has its token in the fragment, which is not sent to servers. The
 * token is removed from the browser's history before it is used. After a failed single sign-on, the fragment has the
 * code of the failure.
 */
async function navigate() {
  const loginToken = location.hash.match(/^#login=(.*)/)?.[1];
  const loginError = location.hash.match(/^#login-error=(.*)/)?.[1];
  if (loginToken || loginError) {
    history.replaceState(null, "", "/");
  }
  if (loginError) {
    loginNotice.set(describeLoginError(loginError));
  }
  locationHash.set(location.hash);

  if (loginToken) {
    await logIn(loginToken);
  } else if (!session.get()) {
    await loadSession();
  }
}

async function logIn(token: string) {
  try {
    const sessionInfo = await send<Api["SessionInfo"]>("POST", "/api/session", { token });
    session.set(sessionInfo);
  } catch (error) {
    loginNotice.set((error as Error).message);

    // The browser may still have a session from an earlier login.
    await loadSession();
  }
}

async function loadSession() {
  const sessionInfo = await send<Api["SessionInfo"]>("GET", "/api/session");
  session.set(sessionInfo);
}

setTheme(theme.get());
addEventListener("hashchange", navigate);
navigate();
render(<App />, document.body);
