/** Adapts the views "Map" and "Flows" to a phone. */
import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';

/** The same width as in map.css and flows.css. */
const NARROW = '(width < 700px)';

export function useIsNarrow(): boolean {
  const [query] = useState(() => matchMedia(NARROW));
  const [isNarrow, setIsNarrow] = useState(query.matches);
  useEffect(() => {
    const update = (): void => setIsNarrow(query.matches);
    query.addEventListener('change', update);
    return () => query.removeEventListener('change', update);
  }, []);
  return isNarrow;
}

/** The further filters of a toolbar, which a phone shows only on request. `active` is the number of those that are set. */
export function MoreFilters({
  active,
  children,
}: {
  active: number;
  children: ComponentChildren;
}): JSX.Element {
  const [isOpen, setIsOpen] = useState(false);
  if (!useIsNarrow()) return <>{children}</>;
  return (
    <>
      <button aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
        Filters{active > 0 && ` (${active})`}
      </button>
      {isOpen && <div class="more-filters">{children}</div>}
    </>
  );
}
