import type { ComponentChildren } from "preact";

interface FactsProps {
  /** The values by their names. A value that is empty or false is omitted. */
  items: Record<string, ComponentChildren>;
}

/** Lists the properties of one thing, such as a volume. */
export function Facts({ items }: FactsProps) {
  const presentItems = Object.entries(items).filter(([, value]) => value);
  return (
    <dl class="facts">
      {presentItems.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
