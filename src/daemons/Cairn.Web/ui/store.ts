import { useEffect, useState } from "preact/hooks";

/** A value that lives outside of the components, and that they can subscribe to. */
export class Store<T> {
  private readonly listeners = new Set<(value: T) => void>();

  constructor(private value: T) {}

  get(): T {
    return this.value;
  }

  set(value: T) {
    this.value = value;
    for (const listener of this.listeners) {
      listener(value);
    }
  }

  /** Calls the listener after each change, and returns the function that ends the subscription. */
  subscribe(listener: (value: T) => void): () => void {
    this.listeners.add(listener);
    return () => {
      this.listeners.delete(listener);
    };
  }
}

/** Returns the value of a store, and renders the component again whenever it changes. */
export function useStore<T>(store: Store<T>): T {
  const [, setRenderedValue] = useState(store.get());
  useEffect(() => {
    // Effects run after rendering, so the value may have changed in the meantime.
    setRenderedValue(store.get());
    return store.subscribe(setRenderedValue);
  }, [store]);
  return store.get();
}
