/** The map with its filters, and the details of the selected edge or party. */
import type { JSX } from 'preact';
import { linkTo } from '../address.ts';
import { Canvas } from '../map/canvas.tsx';
import {
  clockOf,
  counted,
  detailOf,
  errorText,
  isFailing,
  latencyText,
  portOf,
  rateText,
} from '../model/flow-text.ts';
import { fold } from '../model/fold.ts';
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

/** A list in the address has one item a line. */
const listOf = (value = ''): string[] => value.split('\n').filter(Boolean);

function countsOf({ outcome, connections, requests }: Edge): string[] {
  return [
    ...(requests > 0 ? [counted(requests, 'request')] : []),
    ...(connections > 0 ? [counted(connections, outcome === 'denied' ? 'packet' : 'connection')] : []),
  ];
}

function Health({ edge, sinceMs }: { edge: Edge; sinceMs: number }): JSX.Element | null {
  const answers = edge.answers(sinceMs);
  if (answers === undefined) return null;
  const { count, medianMs, slowMs = 0 } = answers;
  return (
    <p class={isFailing(answers) ? 'note' : ''}>
      {errorText(answers)} in the newest {counted(count, 'answer')}.
      {medianMs !== undefined &&
        ` Latency: median ${latencyText(medianMs)}, 95th percentile ${latencyText(slowMs)}.`}
    </p>
  );
}

function EdgeDetails({ edge, now, sinceMs }: { edge: Edge; now: number; sinceMs: number }): JSX.Element {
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
        {[...countsOf(edge), rateText(edge.rate(now))].join(' · ')} · last at {clockOf(edge.lastMs)}
      </p>
      <Health edge={edge} sinceMs={sinceMs} />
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
        <a
          href={linkTo({
            ...address.values,
            party: '',
            hide: [...listOf(address.values['hide']), party.id].join('\n'),
          })}
        >
          Hide
        </a>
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
  const { search = '', project = '', verdict = '', minutes, hide } = address.values;
  return {
    search,
    project,
    hidden: listOf(hide),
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

function Hidden({ address }: Pick<ViewProps, 'address'>): JSX.Element | null {
  const hidden = listOf(address.values['hide']);
  if (hidden.length === 0) return null;
  return (
    <button title={hidden.join(', ')} onClick={() => address.set({ hide: '' })}>
      Show {hidden.length} hidden
    </button>
  );
}

function setFolded(address: ViewProps['address'], titles: string[], isFolded: boolean): void {
  const changed = (name: string, isAdded: boolean): string =>
    [
      ...listOf(address.values[name]).filter((title) => !titles.includes(title)),
      ...(isAdded ? titles : []),
    ].join('\n');
  address.set({ fold: changed('fold', isFolded), unfold: changed('unfold', !isFolded) });
}

export function MapView({ live, address }: ViewProps): JSX.Element {
  const { now, traffic } = live;
  const filter = filterOf({ live, address });
  const graph = graphOf(live.inventory?.endpoints ?? [], traffic.edges.values(), filter);
  // the chosen project is open, unless the user folds it
  const unfolded = [...listOf(address.values['unfold']), filter.project];
  const folded = fold(graph, { folded: listOf(address.values['fold']), unfolded });
  const edge = traffic.edges.get(address.values['edge'] ?? '');
  const party = folded.parties.find(({ id }) => id === address.values['party']);
  const select = (selection: { edge?: string; party?: string }): void =>
    address.set({ edge: '', party: '', ...selection });
  const denied = graph.edges.filter(({ outcome }) => outcome === 'denied').length;
  const filters =
    filter.search + filter.project + (filter.onlyDenied ? '!' : '') + (address.values['hide'] ?? '');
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
        <Hidden address={address} />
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
            {...{ graph, folded, now, select }}
            sinceMs={filter.sinceMs}
            edge={edge?.id}
            party={party?.id}
            setFolded={(titles, isFolded) => setFolded(address, titles, isFolded)}
          />
        )}
        {edge && (
          <Panel key={edge.id} title={nameOf(edge)} close={() => select({})}>
            <EdgeDetails edge={edge} now={now} sinceMs={filter.sinceMs} />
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
