import { Store } from "../store";
import type { Api } from "./types";

/** Who is logged in, and which actions exist. It is undefined until the server has answered for the first time. */
export const session = new Store<Api["SessionInfo"] | undefined>(undefined);

/** The message that the login page shows, such as the reason why a login has failed. It is empty if there is none. */
export const loginNotice = new Store("");

/** Returns to the login page, after the server has refused the session. */
export function expireSession() {
  const current = session.get();
  if (current?.user) {
    loginNotice.set("your session has ended");
    session.set({ ...current, user: null });
  }
}
