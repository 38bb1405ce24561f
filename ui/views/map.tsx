/** The map with its filters, and the details of the selected edge or party. */
import type { JSX } from 'preact';
import { linkTo } from '../address.ts';
import { Canvas } from '../map/canvas.tsx';
import { clockOf, counted, detailOf, portOf, rateText } from '../model/flow-text.ts';
import { type GraphFilter, graphOf } from '../model/graph.ts';
import { type Party, titleOf } from '../model/party.ts';
import type { Edge } from '../model/traffic.ts';
import { Explanation } from './explanation.tsx';
import { Badge, Choice, Empty, Head, NoContainers, Panel, TextField, type ViewProps } from './parts.tsx';

const PERIODS = [
  ['1', 'minute'],
  ['10', '10 minutes'],
  ['', 'hour'],
  ['1440', 'day'],
];
const VERDICTS = [
  ['', 'all'],
  ['denied', 'not allowed'],
];

const nameOf = ({ from, to }: Edge): string => `${titleOf(from)} → ${titleOf(to)}`;

function EdgeDetails({ edge, now }: { edge: Edge; now: number }): JSX.Element {
  const open = edge.isOpen && <p>Open connections to port {[...edge.openPorts].join(', ')}.</p>;
  const newest = edge.rows.at(-1);
  if (newest === undefined)
    return (
      <>
        {open}
        <p class="muted">The page has no flows of them, so it knows neither rate nor rule.</p>
      </>
    );
  const { from, to } = newest;
  return (
    <>
      {open}
      <p class="muted">
        {counted(edge.count, 'flow')} · {rateText(edge.rate(now))} · last at {clockOf(edge.lastMs)}
      </p>
      {[...edge.cases].map(([key, row]) => (
        <Explanation key={key} row={row} />
      ))}
      <h3>Newest flows</h3>
      <table class="small">
        <Head names={['Time', 'Client', 'Port', 'Detail']} />
        <tbody>
          {edge.rows.toReversed().map(({ ms, flow }) => (
            <tr>
              <td>{clockOf(ms)}</td>
              <td>{flow.source.process?.command ?? flow.source.containerName ?? flow.source.ip}</td>
              <td>{portOf(flow)}</td>
              <td class="wrap">{detailOf(flow)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <p>
        <a href={linkTo({ view: 'flows', from: titleOf(from), to: titleOf(to), verdict: edge.outcome })}>
          Show in the flow table
        </a>
      </p>
    </>
  );
}

function PartyDetails({
  party,
  edges,
  address,
}: { party: Party; edges: Edge[] } & Pick<ViewProps, 'address'>): JSX.Element {
  const own = edges.filter(({ from, to }) => from.id === party.id || to.id === party.id);
  return (
    <>
      {own.length === 0 && <p class="muted">No connections were seen.</p>}
      <ul class="plain">
        {own.map((edge) => (
          <li key={edge.id}>
            <Badge outcome={edge.outcome} />{' '}
            <a href={linkTo({ ...address.values, party: '', edge: edge.id })}>{nameOf(edge)}</a>{' '}
            {edge.ports.join(', ')}
          </li>
        ))}
      </ul>
      <p class="links">
        <a href={linkTo({ search: titleOf(party) })}>Only its neighbors</a>
        <a href={linkTo({ view: 'flows', search: titleOf(party) })}>Its flows</a>
        {(party.kind === 'service' || party.kind === 'container') && (
          <a href={linkTo({ view: 'containers', search: titleOf(party) })}>Its containers</a>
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

function filterOf({ address, live }: ViewProps): GraphFilter {
  const { search = '', project = '', verdict = '', minutes } = address.values;
  return {
    search,
    project,
    onlyDenied: verdict !== '',
    sinceMs: live.now - (Number(minutes) || 60) * 60_000,
  };
}

/** Says what the map lacks in the chosen time. */
function Coverage({ live, sinceMs }: Pick<ViewProps, 'live'> & { sinceMs: number }): JSX.Element {
  const { beginMs = 0, connectionsProblem, now } = live;
  const day = new Date(beginMs).toDateString() === new Date(now).toDateString() ? '' : 'yesterday ';
  return (
    <>
      {beginMs > sinceMs && (
        <p class="coverage muted">
          Flows begin {day}at {clockOf(beginMs)}. Of the time before, the map has only kept denials and open
          connections.
        </p>
      )}
      {connectionsProblem !== undefined && (
        <p class="notice">Open connections may be out of date: {connectionsProblem}</p>
      )}
    </>
  );
}

export function MapView({ live, address }: ViewProps): JSX.Element {
  const { now, traffic } = live;
  const filter = filterOf({ live, address });
  const graph = graphOf(live.inventory?.endpoints ?? [], traffic.edges.values(), filter);
  const edge = traffic.edges.get(address.values['edge'] ?? '');
  const party = graph.parties.find(({ id }) => id === address.values['party']);
  const select = (selection: { edge?: string; party?: string }): void =>
    address.set({ edge: '', party: '', ...selection });
  const denied = graph.edges.filter(({ outcome }) => outcome === 'denied').length;
  const filters = filter.search + filter.project + (filter.onlyDenied ? '!' : '');
  return (
    <>
      <div class="toolbar">
        <TextField address={address} name="search" label="Search" />
        <Choice
          address={address}
          name="project"
          label="Project"
          options={[['', 'all'], ...graph.projects.map((name) => [name])]}
        />
        <Choice address={address} name="verdict" label="Verdict" options={VERDICTS} />
        <Choice address={address} name="minutes" label="Last" options={PERIODS} />
        <span class="summary">
          {counted(graph.edges.length, 'edge')}{' '}
          {denied > 0 && <Badge outcome="denied" text={`${denied} denied`} />}
        </span>
      </div>
      <Coverage live={live} sinceMs={filter.sinceMs} />
      <div class="split">
        {graph.parties.length === 0 ? (
          <Nothing live={live} isFiltered={filters !== ''} />
        ) : (
          <Canvas
            key={filters}
            {...{ graph, now, select }}
            edge={edge?.id}
            party={party?.id}
            showProject={(name) => address.set({ project: name })}
          />
        )}
        {edge && (
          <Panel key={edge.id} title={nameOf(edge)} close={() => select({})}>
            <EdgeDetails edge={edge} now={now} />
          </Panel>
        )}
        {party && (
          <Panel key={party.id} title={titleOf(party)} close={() => select({})}>
            <PartyDetails party={party} edges={graph.edges} address={address} />
          </Panel>
        )}
      </div>
    </>
  );
}
