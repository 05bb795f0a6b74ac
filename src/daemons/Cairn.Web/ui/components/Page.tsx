import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";

interface PageFrameProps {
  title: string;
  /** The page that lists the subject of this one. A link to it precedes the title. */
  parent?: { title: string; href: string };
  /** The buttons beside the title. */
  actions?: ComponentChildren;
  children: ComponentChildren;
}

/** The frame of every page. It shows the heading, and sets the title of the browser's tab. */
export function Page({ title, parent, actions, children }: PageFrameProps) {
  useEffect(() => {
    document.title = `${title} · Cairn`;
  }, [title]);

  return (
    <>
      <header class="title">
        <h1>
          {parent && (
            <>
              <a href={parent.href}>{parent.title}</a> /{" "}
            </>
          )}
          <bdi>{title}</bdi>
        </h1>
        <div class="buttons">{actions}</div>
      </header>
      {children}
    </>
  );
}
