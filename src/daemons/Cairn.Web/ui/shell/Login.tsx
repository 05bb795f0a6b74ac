import { browserKey, loginNotice } from "../api/session";
import { Command } from "../components/Command";
import { capitalize } from "../format";
import { useStore } from "../store";

interface LoginProps {
  /** Whether single sign-on with OpenID Connect is configured. */
  hasOidc: boolean;
}

/** Explains how to log in. The console has no passwords, so there is no form. */
export function Login({ hasOidc }: LoginProps) {
  const notice = useStore(loginNotice);
  return (
    <main class="login card">
      <h1>
        <img src="/icon.svg" alt="" />
        Cairn
      </h1>
      {notice && (
        <p class="note warn" role="alert">
          {capitalize(notice)}
        </p>
      )}
      {hasOidc && (
        <a class="button primary" href={`/oidc/login?key=${browserKey}`}>
          Log in with single sign-on
        </a>
      )}
      <p>{hasOidc ? "Or run" : "To log in, run"} this on a host of the cluster, and open the link that it prints:</p>
      <Command text={`cairn web login ${location.origin} --user client.web-NAME`} />
      <p class="muted">Omit the option --user to log in as the client whose key you are using.</p>
    </main>
  );
}
