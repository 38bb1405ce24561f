/**
 * The details that `weir ui` shows when the user selects a box on the map, or a wire that stands for several edges: a
 * list of the edges, with the sites grouped by domain.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { type Address, linkTo } from '../address.ts';
import { type MapProps, Name, WireRow } from '../map/box.tsx';
import { countSites, domainWires, siteDomain } from '../model/box-rows.ts';
import type { Edge } from '../model/edge.ts';
import { counted } from '../model/flow-text.ts';
import { type Box, joinEdges, type Wire } from '../model/fold.ts';
import { type Party, partyName, partyTitle } from '../model/party.ts';
import { byRank, needsAttention } from '../model/thin-out.ts';
import { SIGNS } from '../model/wire-text.ts';

/** The most rows of one list. */
const MAX_ROWS = 200;

function Rest({ count }: { count: number }): JSX.Element | null {
  if (count <= MAX_ROWS) return null;
  return <p class="muted">The search finds the other {(count - MAX_ROWS).toLocaleString('en')}.</p>;
}

/** Problems come first, and the rest in the order of their names, so that rows do not move with the traffic. */
function sorted(wires: Wire[]): Wire[] {
  const key = (wire: Wire): string =>
    `${Number(!needsAttention(wire))}${siteDomain(wire.to).name} ${wire.id}`;
  return byRank(wires)
    .slice(0, MAX_ROWS)
    .sort((a, b) => key(a).localeCompare(key(b), 'en', { numeric: true }));
}

interface ListProps {
  edges: Edge[];
  map: MapProps;
  /** The box that the list belongs to. Its name is left out. */
  own?: Party;
}

function EdgeRow({ wire, map, own }: Omit<ListProps, 'edges'> & { wire: Wire }): JSX.Element {
  const nameOf = (party: Party): string =>
    own?.kind === 'fold' && party.project === own.name ? partyName(party) : partyTitle(party);
  const ends = [wire.from, wire.to].filter(({ id }) => id !== own?.id).map(nameOf);
  return <WireRow wire={wire} map={map} text={ends.join(' → ') || 'itself'} />;
}

const singleWires = (edges: Edge[]): Wire[] => joinEdges(edges, ({ from, to }) => [from, to]);

export function EdgeList({ edges, ...rest }: ListProps): JSX.Element {
  return (
    <div class="edge-list">
      {sorted(singleWires(edges)).map((wire) => (
        <EdgeRow key={wire.id} wire={wire} {...rest} />
      ))}
      <Rest count={edges.length} />
    </div>
  );
}

function Domain({ wire, ...rest }: Omit<ListProps, 'edges'> & { wire: Wire }): JSX.Element {
  const [isOpen, setIsOpen] = useState(false);
  const { edges, standing, to } = wire;
  if (edges.length === 1) return <EdgeRow wire={singleWires(edges)[0]!} {...rest} />;
  const sites = countSites(edges);
  return (
    <>
      <button class={`box-row ${standing}`} aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
        <span>
          <span aria-hidden="true">{isOpen ? '▾' : '▸'} </span>
          <Name text={to.name} />
        </span>{' '}
        <span class="value">
          {SIGNS[standing]} {sites > 1 ? counted(sites, 'site') : counted(edges.length, 'client')}
        </span>
      </button>
      {isOpen && <EdgeList edges={edges} {...rest} />}
    </>
  );
}

function Links({ party, address }: { party: Party; address: Address }): JSX.Element {
  const title = partyTitle(party);
  const hide = [address.values['hide'], party.id].filter(Boolean).join('\n');
  return (
    <p class="map-links">
      {(party.kind === 'service' || party.kind === 'container') && party.cluster === undefined && (
        <a href={linkTo({ view: 'container', name: party.id })}>Open container</a>
      )}
      <a href={linkTo({ view: 'flows', search: title })}>Its flows</a>
      <a href={linkTo({ view: 'map', minutes: address.values['minutes'], search: title })}>
        Only its neighbors
      </a>
      <a href={linkTo({ ...address.values, view: 'map', party: '', hide })}>Hide</a>
    </p>
  );
}

/** `edges` are all edges of the map. */
export function BoxDetails({
  box,
  edges,
  map,
  address,
}: {
  box: Box;
  edges: Edge[];
  map: MapProps;
  address: Address;
}): JSX.Element {
  const { party, members, sites, inner } = box;
  const ids = new Set(members.map(({ id }) => id));
  const between = edges.filter(
    ({ from, to }) => to.kind !== 'outside' && ids.has(from.id) !== ids.has(to.id),
  );
  const lists = Object.entries({
    Servers: between.filter(({ from }) => ids.has(from.id)),
    Clients: between.filter(({ to }) => ids.has(to.id)),
    Inside: inner,
  }).filter(([, list]) => list.length > 0);
  const domains = domainWires(box);
  return (
    <>
      {party.kind !== 'fold' && <Links party={party} address={address} />}
      {lists.length + sites.length === 0 && <p class="muted">No connections were seen.</p>}
      {sites.length > 0 && (
        <>
          <h3>Sites</h3>
          <div class="edge-list">
            {sorted(domains).map((wire) => (
              <Domain key={wire.id} wire={wire} map={map} own={party} />
            ))}
            <Rest count={domains.length} />
          </div>
        </>
      )}
      {lists.map(([title, list]) => (
        <>
          <h3>{title}</h3>
          <EdgeList edges={list} map={map} own={party} />
        </>
      ))}
    </>
  );
}
