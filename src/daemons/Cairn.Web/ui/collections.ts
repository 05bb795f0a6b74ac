const NATURAL_ORDER = new Intl.Collator("en", { numeric: true });

/** Compares texts so that the numbers in them sort by value: "osd.2" comes before "osd.10". */
export function compareNaturally(left: string, right: string): number {
  return NATURAL_ORDER.compare(left, right);
}

/** Adds up one number for each item. */
export function sumOf<Item>(items: Item[], getValue: (item: Item) => number): number {
  return items.reduce((total, item) => total + getValue(item), 0);
}

/** Returns the words of a text that is separated by spaces. */
export function splitWords(text: string): string[] {
  return text.split(" ").filter((word) => word !== "");
}
