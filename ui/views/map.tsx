/**
 * The view "Map" of `weir ui`, which shows who talks to whom, and what is denied. This file has its toolbar of filters,
 * the notices on missing data, and the panel for the selection; ../map/canvas.tsx draws the map itself. The filters and
 * the selection are kept in the page's URL (`address`).
 *
 * A "party" is a box of the map: a service, a container, a host or an external server (../model/party.ts). An "edge" is
 * the line from a client to a server, with its traffic (../model/edge.ts). To "fold" a project is to draw it as one
 * box, and a "wire" is a line after folding.
 */
import type { JSX } from 'preact';
import { linkTo } from '../address.ts';
import { Canvas } from '../map/canvas.tsx';
import type { Edge } from '../model/edge.ts';
import { clockText, counted } from '../model/flow-text.ts';
import { fold } from '../model/fold.ts';
import { type Graph, type GraphFilter, buildGraph } from '../model/graph.ts';
import { MEASURES } from '../model/measure.ts';
import { type Party, partyTitle } from '../model/party.ts';
import { thinOut } from '../model/thin-out.ts';
import { EdgeDetails } from './edge-details.tsx';
import {
  Badge,
  Choice,
  Empty,
  NoContainers,
  Panel,
  PERIODS,
  addressSeconds,
  sentences,
  TextField,
  type ViewProps,
} from '../parts.tsx';

const VERDICTS = [
  ['', 'all'],
  ['denied', 'not allowed'],
];

const edgeName = ({ from, to }: Edge): string => `${partyTitle(from)} → ${partyTitle(to)}`;

/** Splits a list in a parameter of the URL, which has one item on each line. */
const splitValues = (value = ''): string[] => value.split('\n').filter(Boolean);

function PartyDetails({
  party,
  edges,
  address,
}: { party: Party; edges: Edge[] } & Pick<ViewProps, 'address'>): JSX.Element {
  const partyEdges = edges.filter(({ from, to }) => from.id === party.id || to.id === party.id);
  return (
    <>
      {partyEdges.length === 0 && <p class="muted">No connections were seen.</p>}
      <ul class="plain">
        {partyEdges.map((edge) => (
          <li key={edge.id}>
            <Badge outcome={edge.outcome} />{' '}
            <a href={linkTo({ ...address.values, party: '', edge: edge.id })}>{edgeName(edge)}</a>{' '}
            {edge.summary.ports.join(', ')}
          </li>
        ))}
      </ul>
      <p class="links">
        <a href={linkTo({ search: partyTitle(party) })}>Only its neighbors</a>
        <a
          href={linkTo({
            ...address.values,
            party: '',
            hide: [...splitValues(address.values['hide']), party.id].join('\n'),
          })}
        >
          Hide
        </a>
        <a href={linkTo({ view: 'flows', search: partyTitle(party) })}>Its flows</a>
        {(party.kind === 'service' || party.kind === 'container') && party.cluster === undefined && (
          <a href={linkTo({ view: 'containers', search: partyTitle(party) })}>Its containers</a>
        )}
      </p>
    </>
  );
}

function Nothing({ live, isFiltered }: Pick<ViewProps, 'live'> & { isFiltered: boolean }): JSX.Element {
  if (!isFiltered) return <NoContainers live={live} />;
  return (
    <Empty title="Nothing matches">
      <a href="#">Remove the filters</a>
    </Empty>
  );
}

function graphFilter({ address, live }: ViewProps): GraphFilter {
  const { search = '', project = '', verdict = '', hide } = address.values;
  return {
    search,
    project,
    hidden: splitValues(hide),
    onlyDenied: verdict !== '',
    sinceMs: live.now - addressSeconds(address) * 1000,
  };
}

/** Shows which time the map covers, and what is missing. */
function Coverage({ live }: Pick<ViewProps, 'live'>): JSX.Element {
  const { history, connectionsProblem, connection } = live;
  const { coverage, problem } = history;
  const waiting = problem === undefined ? 'Reading the history…' : 'The history of this time is missing.';
  return (
    <>
      <p class="coverage muted">
        {coverage === undefined ? waiting : `${sentences(coverage.lines)} As of ${clockText(coverage.atMs)}.`}
      </p>
      {problem !== undefined && connection !== 'lost' && (
        <p class="notice">The history cannot be read: {problem}</p>
      )}
      {connectionsProblem !== undefined && (
        <p class="notice">Open connections may be out of date: {connectionsProblem}</p>
      )}
    </>
  );
}

function Omitted({ drawn, all }: { drawn: number; all: number }): JSX.Element | null {
  if (drawn === all) return null;
  return (
    <p class="notice">
      The map draws {drawn} of {counted(all, 'line')}: denied and failing ones, then the busiest. Search,
      choose a project or click a box for the others.
    </p>
  );
}

function Hidden({ address }: Pick<ViewProps, 'address'>): JSX.Element | null {
  const hidden = splitValues(address.values['hide']);
  if (hidden.length === 0) return null;
  return (
    <button title={hidden.join(', ')} onClick={() => address.set({ hide: '' })}>
      Show {hidden.length} hidden
    </button>
  );
}

/** Records in the URL that the user has folded or unfolded these groups. Both are kept, to override automatic folding. */
function setFolded(address: ViewProps['address'], titles: string[], isFolded: boolean): void {
  const changed = (name: string, isAdded: boolean): string =>
    [
      ...splitValues(address.values[name]).filter((title) => !titles.includes(title)),
      ...(isAdded ? titles : []),
    ].join('\n');
  address.set({ fold: changed('fold', isFolded), unfold: changed('unfold', !isFolded) });
}

function Toolbar({ address, graph }: Pick<ViewProps, 'address'> & { graph: Graph }): JSX.Element {
  const denied = graph.edges.filter(({ outcome }) => outcome === 'denied').length;
  const projects = [['', 'all'], ...graph.projects.map((name) => [name])];
  return (
    <div class="toolbar">
      <TextField address={address} name="search" label="Search" />
      <Choice address={address} name="project" label="Project" options={projects} />
      <Choice address={address} name="verdict" label="Verdict" options={VERDICTS} />
      <Choice address={address} name="minutes" label="Last" options={PERIODS} />
      <Choice address={address} name="show" label="Show" options={MEASURES} />
      <Hidden address={address} />
      <span class="summary">
        {counted(graph.edges.length, 'edge')}{' '}
        {denied > 0 && <Badge outcome="denied" text={`${denied} denied`} />}
      </span>
    </div>
  );
}

export function MapView({ live, address }: ViewProps): JSX.Element {
  const { now, traffic } = live;
  live.history.need(addressSeconds(address));
  const filter = graphFilter({ live, address });
  const graph = buildGraph(live.inventory?.endpoints ?? [], traffic.edges.values(), filter);
  // the chosen project is open, unless the user folds it
  const unfolded = [...splitValues(address.values['unfold']), filter.project];
  const whole = fold(graph, { folded: splitValues(address.values['fold']), unfolded });
  const folded = thinOut(whole, graph.running);
  const edge = traffic.edges.get(address.values['edge'] ?? '');
  const party = whole.parties.find(({ id }) => id === address.values['party']);
  const select = (selection: { edge?: string; party?: string }): void =>
    address.set({ edge: '', party: '', ...selection });
  // as the key of the canvas, this resets its pan and zoom whenever a filter changes
  const filters =
    filter.search + filter.project + (filter.onlyDenied ? '!' : '') + (address.values['hide'] ?? '');
  return (
    <>
      <Toolbar address={address} graph={graph} />
      <Coverage live={live} />
      <Omitted drawn={folded.wires.length} all={whole.wires.length} />
      <div class="split">
        {graph.parties.length === 0 ? (
          <Nothing live={live} isFiltered={filters !== ''} />
        ) : (
          <Canvas
            key={filters}
            graph={graph}
            folded={folded}
            select={select}
            recentSeconds={traffic.recentSeconds}
            measure={address.values['show'] ?? ''}
            edge={edge?.id}
            party={party?.id}
            setFolded={(titles, isFolded) => setFolded(address, titles, isFolded)}
          />
        )}
        {edge && (
          <Panel key={edge.id} title={edgeName(edge)} close={() => select({})}>
            <EdgeDetails edge={edge} now={now} recentSeconds={traffic.recentSeconds} />
          </Panel>
        )}
        {party && (
          <Panel key={party.id} title={partyTitle(party)} close={() => select({})}>
            <PartyDetails party={party} edges={graph.edges} address={address} />
          </Panel>
        )}
      </div>
    </>
  );
}
