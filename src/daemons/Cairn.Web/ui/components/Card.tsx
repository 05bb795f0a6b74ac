import type { ComponentChildren } from "preact";

interface CardProps {
  title?: string;
  /** The buttons beside the title. They are shown only if there is a title. */
  actions?: ComponentChildren;
  children: ComponentChildren;
}

/** A framed section of a page. */
export function Card({ title, actions, children }: CardProps) {
  return (
    <section class="card">
      {title && (
        <header>
          <h2>{title}</h2>
          <div class="buttons">{actions}</div>
        </header>
      )}
      {children}
    </section>
  );
}
