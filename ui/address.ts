/**
 * Keeps the state of the web page of `weir ui` (the view, its filters and the selection) in the URL's fragment, as in
 * `#view=flows&port=443`, so that a reload or a link shows the same page. "Address" means the browser's address here,
 * not an IP address.
 */
import { useLayoutEffect, useState } from 'preact/hooks';

export type Parameters = Readonly<Record<string, string | undefined>>;

export interface Address {
  values: Parameters;
  /** Changes some parameters; an empty one is removed. */
  set(changes: Parameters): void;
}

const read = (): Parameters => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

export function linkTo(values: Parameters): string {
  const entries = Object.entries(values).filter((entry): entry is [string, string] => Boolean(entry[1]));
  return `#${new URLSearchParams(entries).toString()}`;
}

/** Returns the link to the view of a container, or of a service as PROJECT/SERVICE. */
export const containerLink = (name: string): string => linkTo({ view: 'container', name });

export function useAddress(): Address {
  const [values, setValues] = useState(read);
  useLayoutEffect(() => {
    const update = (): void => setValues(read());
    addEventListener('hashchange', update);
    return () => removeEventListener('hashchange', update);
  }, []);
  const set = (changes: Parameters): void => {
    history.replaceState(null, '', linkTo({ ...read(), ...changes }));
    setValues(read());
  };
  return { values, set };
}
