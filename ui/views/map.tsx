/**
 * The view "Map" of `weir ui`, which shows who talks to whom, and what is denied. This file has its toolbar of filters,
 * the notices on missing data, and the panel for the selection. ../map/canvas.tsx draws the map itself, and
 * ../map/list.tsx shows it on a phone. The filters and the selection are kept in the page's URL (`address`).
 *
 * A "party" is a service, a container, a host or an external server (../model/party.ts). To "fold" a project is to draw
 * it as one box, and a "wire" is one or more edges that are shown as one.
 */
import type { JSX } from 'preact';
import { linkTo } from '../address.ts';
import type { MapProps } from '../map/box.tsx';
import { Canvas } from '../map/canvas.tsx';
import { MapList } from '../map/list.tsx';
import { MoreFilters, useIsNarrow } from '../map/narrow.tsx';
import { countSites, findWire } from '../model/box-rows.ts';
import { clockText, counted } from '../model/flow-text.ts';
import { fold, type Folded } from '../model/fold.ts';
import { type Graph, type GraphFilter, buildGraph } from '../model/graph.ts';
import { MEASURES } from '../model/measure.ts';
import { type Party, partyTitle } from '../model/party.ts';
import { thinOut } from '../model/thin-out.ts';
import { BoxDetails, EdgeList } from './box-details.tsx';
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

const edgeName = ({ from, to }: { from: Party; to: Party }): string =>
  `${partyTitle(from)} → ${partyTitle(to)}`;

/** Splits a list in a parameter of the URL, which has one item on each line. */
const splitValues = (value = ''): string[] => value.split('\n').filter(Boolean);

function Nothing({ live, isFiltered }: Pick<ViewProps, 'live'> & { isFiltered: boolean }): JSX.Element {
  if (!isFiltered) return <NoContainers live={live} />;
  return (
    <Empty title="Nothing matches">
      <a href={linkTo({ view: 'map' })}>Remove the filters</a>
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
      <p class="map-coverage muted">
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

/** Records in the URL that the user has folded or unfolded a group. Both are kept, to override automatic folding. */
function setFolded(address: ViewProps['address'], title: string, isFolded: boolean): void {
  const changed = (name: string, isAdded: boolean): string =>
    [...splitValues(address.values[name]).filter((each) => each !== title), ...(isAdded ? [title] : [])].join(
      '\n',
    );
  address.set({ fold: changed('fold', isFolded), unfold: changed('unfold', !isFolded) });
  // the pressed button goes away, so the one that replaces it gets the focus
  requestAnimationFrame(() =>
    document.querySelector<HTMLElement>(`[data-fold="${CSS.escape(title)}"]`)?.focus({ preventScroll: true }),
  );
}

function Toolbar({ address, graph }: Pick<ViewProps, 'address'> & { graph: Graph }): JSX.Element {
  const denied = graph.edges.filter(({ standing }) => standing === 'denied').length;
  const sites = countSites(graph.edges.filter(({ to }) => to.kind === 'outside'));
  const projects = [['', 'all'], ...graph.projects.map((name) => [name])];
  return (
    <div class="toolbar traffic-bar">
      <TextField address={address} name="search" label="Search" />
      <MoreFilters
        active={['project', 'verdict', 'minutes', 'show'].filter((name) => address.values[name]).length}
      >
        <Choice address={address} name="project" label="Project" options={projects} />
        <Choice address={address} name="verdict" label="Verdict" options={VERDICTS} />
        <Choice address={address} name="minutes" label="Last" options={PERIODS} />
        <Choice address={address} name="show" label="Show" options={MEASURES} />
      </MoreFilters>
      <Hidden address={address} />
      <span class="traffic-count">
        {counted(graph.edges.length, 'edge')}, {counted(sites, 'site')}{' '}
        {denied > 0 && <Badge outcome="denied" text={`${denied} denied`} />}
      </span>
    </div>
  );
}

/** The panel for the selection. `whole` also has the boxes and wires that are not drawn. */
function Details({
  live,
  address,
  map,
  graph,
  whole,
}: ViewProps & { map: MapProps; graph: Graph; whole: Folded }): JSX.Element | null {
  const { selection } = map;
  const panel = (key: string, title: string, content: JSX.Element): JSX.Element => (
    <Panel key={key} title={title} close={() => map.select({})}>
      {content}
    </Panel>
  );
  const edge = live.traffic.edges.get(selection.edge ?? '');
  if (edge) return panel(edge.id, edgeName(edge), <EdgeDetails edge={edge} live={live} />);
  const box = whole.boxes.find(({ party }) => party.id === selection.party);
  if (box)
    return panel(
      box.party.id,
      partyTitle(box.party),
      <BoxDetails box={box} edges={graph.edges} map={map} address={address} />,
    );
  const wire = findWire(whole, selection.wire ?? '');
  return wire
    ? panel(wire.id, edgeName(wire), <EdgeList edges={wire.edges} map={map} own={wire.from} />)
    : null;
}

export function MapView({ live, address }: ViewProps): JSX.Element {
  const { traffic } = live;
  const { values } = address;
  live.history.need(addressSeconds(address));
  const filter = graphFilter({ live, address });
  const graph = buildGraph(live.inventory?.endpoints ?? [], traffic.edges.values(), filter);
  // the chosen project is open, unless the user folds it
  const unfolded = [...splitValues(values['unfold']), filter.project];
  const whole = fold(graph, { folded: splitValues(values['fold']), unfolded });
  const map: MapProps = {
    folded: thinOut(whole, graph.running),
    running: graph.running,
    recentSeconds: traffic.recentSeconds,
    measure: values['show'] ?? '',
    selection: { edge: values['edge'], wire: values['wire'], party: values['party'] },
    select: (selection) => address.set({ edge: '', wire: '', party: '', ...selection }),
    setFolded: (title, isFolded) => setFolded(address, title, isFolded),
  };
  const Form = useIsNarrow() ? MapList : Canvas;
  // as the key of the canvas, this resets its pan and zoom whenever a filter changes
  const filters = filter.search + filter.project + (filter.onlyDenied ? '!' : '') + (values['hide'] ?? '');
  return (
    <>
      <Toolbar address={address} graph={graph} />
      <Coverage live={live} />
      <Omitted drawn={map.folded.wires.length} all={whole.wires.length} />
      <div class="split">
        {whole.boxes.length === 0 ? (
          <Nothing live={live} isFiltered={filters !== ''} />
        ) : (
          <Form key={filters} {...map} />
        )}
        <Details live={live} address={address} map={map} graph={graph} whole={whole} />
      </div>
    </>
  );
}
