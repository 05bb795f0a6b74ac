import { Store } from "../store";
import type { Api } from "./types";

/** Who is logged in, and which actions exist. It is undefined until the server has answered for the first time. */
export const session = new Store<Api["SessionInfo"] | undefined>(undefined);

/** The message that the login page shows, such as the reason why a login has failed. It is empty if there is none. */
export const loginNotice = new Store("");

/**
 * The random value without which the server does not accept this browser's session cookie. Other ports of the host
 * share the cookies, but not the local storage.
 */
export const browserKey: string = localStorage.browserKey ?? createBrowserKey();

function createBrowserKey(): string {
  const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
  localStorage.browserKey = key;
  return key;
}

/** The texts for the codes of LoginException. */
const LOGIN_ERRORS = new Map([
  ["claims", "the provider did not identify you properly; the console's log has the details"],
  ["denied", "your client is not allowed to log in to the console; ask an administrator"],
  ["expired", "this login has expired, or has already been used"],
  ["failed", "the login has failed; the console's log has the details"],
  ["refused", "the provider refused the login, or the attempt has expired"],
  ["unlisted", "your account is not among the console's users; ask an administrator"],
  ["unverified", "the provider has not verified your email address"],
]);

/** Returns the text for a failed single sign-on. Anyone can choose the code, so an unknown one is not shown. */
export function describeLoginError(code: string): string {
  return LOGIN_ERRORS.get(code) ?? "";
}

/** Returns to the login page, after the server has refused the session. */
export function expireSession() {
  const current = session.get();
  if (current?.user) {
    loginNotice.set("your session has ended");
    session.set({ ...current, user: null });
  }
}
