/**
 * Draws a box of the map: a service, a container, a host, or a folded project (../model/fold.ts). Below its name, it lists
 * its problems and its sites (../model/box-rows.ts). Both forms of the map use it: canvas.tsx and list.tsx.
 */
import type { ComponentChildren, JSX } from 'preact';
import { boxRows, countSites } from '../model/box-rows.ts';
import { counted } from '../model/flow-text.ts';
import type { Box, Folded, Wire } from '../model/fold.ts';
import { partyName, partyTitle } from '../model/party.ts';
import { boxCaption, SIGNS, wireText } from '../model/wire-text.ts';

/** The IDs of the selected edge, wire or box. They are parameters of the page's URL. */
export interface Selection {
  edge?: string | undefined;
  wire?: string | undefined;
  party?: string | undefined;
}

export interface MapProps {
  folded: Folded;
  /** The number of running containers by party. */
  running: ReadonlyMap<string, number>;
  /** The time that the recent totals cover, for computing rates. */
  recentSeconds: number;
  /** What the labels of lines show: a key of `MEASURES` (model/measure.ts). */
  measure: string;
  selection: Selection;
  select(selection: Selection): void;
  setFolded(title: string, isFolded: boolean): void;
}

export function isSelected({ id, edges }: Wire, { edge, wire }: Selection): boolean {
  return id === wire || (edge !== undefined && edges.some((each) => each.id === edge));
}

export const wireSelection = ({ id, edges }: Wire): Selection =>
  edges.length === 1 ? { edge: edges[0]!.id } : { wire: id };

/** Returns a name that can wrap after its dots and slashes. */
export function Name({ text }: { text: string }): JSX.Element {
  return <>{text.split(/(?<=[./])/).flatMap((part) => [part, <wbr />])}</>;
}

/** Returns an accessible name that has the visible text, by which voice control finds a button. */
export const nameWith = (visible: string, name: string): string =>
  name.includes(visible) ? name : `${visible}: ${name}`;

/** Returns a key that outlasts a change of the wire's verdict, so that its button keeps the focus. */
export const wireKey = ({ edges }: Wire): string => edges[0]!.id;

interface RowProps {
  wire: Wire;
  map: MapProps;
  text: string;
  /** A small text after `text`. */
  note?: string | false;
}

export function WireRow({ wire, map, text, note }: RowProps): JSX.Element {
  const { name, short, trouble, details } = wireText(wire, map.recentSeconds, map.measure);
  return (
    <button
      class={`edge box-row ${wire.standing} ${trouble === undefined ? '' : 'failing'}`}
      aria-label={nameWith([text, note, short].filter(Boolean).join(' '), name)}
      aria-pressed={isSelected(wire, map.selection)}
      title={`${name}\n${details}`.trim()}
      onClick={() => map.select(wireSelection(wire))}
    >
      <span>
        <Name text={text} />
        {note && <span class="caption"> {note}</span>}
      </span>{' '}
      <span class={map.measure === '' ? 'value' : 'value bytes'}>{short}</span>
    </button>
  );
}

/** The button that folds or opens a group. It is replaced when pressed, so views/map.tsx finds its successor by `data-fold`. */
export function FoldButton({
  title,
  isFolded,
  map,
  children,
}: {
  title: string;
  isFolded: boolean;
  map: MapProps;
  children?: ComponentChildren;
}): JSX.Element {
  return (
    <button
      class="box-head"
      data-fold={title}
      aria-expanded={!isFolded}
      onClick={() => map.setFolded(title, !isFolded)}
    >
      <span class="name">
        <span aria-hidden="true">{isFolded ? '▸' : '▾'} </span>
        {title}
      </span>{' '}
      {children}
    </button>
  );
}

function Head({ box, map }: { box: Box; map: MapProps }): JSX.Element {
  const { party, frame } = box;
  const text = boxCaption(box, map.running);
  const name = frame === undefined ? partyTitle(party) : partyName(party);
  const caption = <span class="caption">{text}</span>;
  if (party.kind === 'fold')
    return (
      <FoldButton title={party.name} isFolded map={map}>
        {caption}
      </FoldButton>
    );
  return (
    <button
      class="box-head"
      aria-label={`${frame === undefined ? '' : `${frame}: `}${name} ${text}`}
      aria-pressed={party.id === map.selection.party}
      onClick={() => map.select({ party: party.id })}
    >
      <span class="name">
        <Name text={name} />
      </span>{' '}
      {caption}
    </button>
  );
}

/** `limit` is the number of rows for sites. The children are further rows, which come before the sites. */
export function BoxContent({
  box,
  map,
  limit,
  children,
}: {
  box: Box;
  map: MapProps;
  limit: number;
  children?: ComponentChildren;
}): JSX.Element {
  const { inner, moreInner, sites, siteCount, moreDenied, hasMoreSites } = boxRows(box, limit);
  const showAll = (): void => map.select({ party: box.party.id });
  return (
    <>
      <Head box={box} map={map} />
      {inner.map((wire) => (
        <WireRow
          key={wireKey(wire)}
          wire={wire}
          map={map}
          text={`${partyName(wire.from)} → ${partyName(wire.to)}`}
        />
      ))}
      {moreInner > 0 && (
        <button class="box-row more" onClick={showAll}>
          {counted(moreInner, 'more problem')}
        </button>
      )}
      {children}
      {sites.map((wire) => (
        <WireRow
          key={wireKey(wire)}
          wire={wire}
          map={map}
          text={wire.to.name}
          note={countSites(wire.edges) > 1 && `×${countSites(wire.edges)}`}
        />
      ))}
      {hasMoreSites && (
        <button class="box-row more" onClick={showAll}>
          <span>
            {sites.length > 0 && 'All '}
            {counted(siteCount, 'site')} <span aria-hidden="true">›</span>
          </span>{' '}
          {moreDenied > 0 && (
            <span class="value denied">
              {SIGNS.denied} {moreDenied} more
            </span>
          )}
        </button>
      )}
    </>
  );
}

export function boxClass({ party, members }: Box, { running, selection }: MapProps): string {
  const isOwn = (party.kind === 'service' || party.kind === 'container') && party.cluster === undefined;
  const isSelectedBox = party.id === selection.party;
  const isGone = isOwn && !members.some(({ id }) => running.has(id));
  return `map-box is-${party.kind} ${isGone ? 'gone' : ''} ${isSelectedBox ? 'selected' : ''}`;
}
