import { Store } from "../store";

/** The color scheme that the user has chosen: "auto", "light" or "dark". */
export const theme = new Store<string>(localStorage.theme ?? "auto");

/** Applies a theme, and saves it for the next visit. */
export function setTheme(name: string) {
  document.documentElement.style.colorScheme = name === "auto" ? "" : name;
  localStorage.theme = name;
  theme.set(name);
}
