/** The properties of every page. */
export interface PageProps {
  /** The decoded segments of the address that follow the page's name, such as the name of a volume. */
  path: string[];
}

/** A parsed address. Addresses have the form "#/PAGE/SEGMENT/...". */
export interface Route {
  pageName: string;
  encodedPath: string[];
}

/** Returns the address of a page, given its name and any further segments. Without a name, it is the overview. */
export function linkTo(...segments: string[]): string {
  return `#/${segments.map(encodeURIComponent).join("/")}`;
}

/** Splits an address. The segments are not decoded yet, because decoding throws if they are malformed. */
export function parseRoute(hash: string): Route {
  const [pageName, ...encodedPath] = hash.slice("#/".length).split("/");
  return { pageName, encodedPath };
}
