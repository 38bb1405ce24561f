/**
 * The view "Flows" of `weir ui`: a live table of the newest connections, with filters, and a panel that explains the
 * selected one. A row has all flows of one connection (../model/connection-rows.ts). Only the visible rows are in the
 * document, so that a long list stays fast.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Live } from '../live.ts';
import { MoreFilters, useIsNarrow } from '../map/narrow.tsx';
import { type ConnectionRow, lookedUpName, rowDetail, serverText } from '../model/connection-rows.ts';
import type { Row } from '../model/edge.ts';
import { clockText, counted, detailText, momentText, flowPortText, ruleName } from '../model/flow-text.ts';
import { partyTitle } from '../model/party.ts';
import { rowFilter } from '../model/row-filter.ts';
import { Explanation, NOW_ALLOWED } from './explanation.tsx';
import { Badge, Choice, Empty, Head, Panel, Snippet, TextField, type ViewProps } from '../parts.tsx';

/** The height of a row in pixels, which must match flows.css. */
const ROW_HEIGHTS = { wide: 34, narrow: 76 };
/** The number of rows that are drawn beyond each end of the visible ones, so that scrolling shows no gap. */
const SPARE_ROWS = 8;
const COLUMNS = ['Time', 'Verdict', 'From', 'To', 'Port', 'Detail', 'Rule', 'Host'];
const VERDICTS = [['', 'all'], ['allowed'], ['denied'], ['audited']];
const TYPES = [
  ['', 'all'],
  ['policy-verdict', 'connections'],
  ['drop', 'drops'],
  ['l7', 'requests'],
  ['dns', 'DNS'],
];

interface LineProps {
  row: ConnectionRow;
  live: Live;
  isOpen: boolean;
  open(row: ConnectionRow): void;
}

function Line({ row, live, isOpen, open }: LineProps): JSX.Element {
  const { flow, from } = row.lead;
  const isLifted = live.traffic.allowedSince.proof(flow) !== undefined;
  return (
    <tr class={isOpen ? 'open' : ''} onClick={() => open(row)}>
      <td>
        <button class="link">{momentText(row.ms, live.now)}</button>
      </td>
      <td>{isLifted ? NOW_ALLOWED : <Badge outcome={row.lead.outcome} />}</td>
      <td>
        {from.kind === 'outside' ? flow.source.ip : partyTitle(from)}{' '}
        <span class="muted">{flow.source.process?.command}</span>
      </td>
      <td title={serverText(row)}>{serverText(row)}</td>
      <td>{lookedUpName(row.lead) === undefined ? flowPortText(flow) : 'DNS'}</td>
      <td>
        {isLifted && 'At that time: '}
        {rowDetail(row)}
      </td>
      <td class="muted">{flow.ruleLabels.map(ruleName).join(', ')}</td>
      <td class="muted">{flow.node}</td>
    </tr>
  );
}

function partText(part: Row): string {
  const { flow } = part;
  if (lookedUpName(part) !== undefined) return `Lookup ${detailText(flow)}`;
  if (flow.request !== undefined) return detailText(flow);
  const side = flow.egress === undefined ? flow.direction : 'egress and ingress';
  const where = [side !== 'unknown' && side, flow.node && `host ${flow.node}`].filter(Boolean).join(', ');
  return `${flow.type === 'drop' ? 'Packet' : 'Connection'} to port ${flowPortText(flow)}: ${where}`;
}

function Parts({ parts }: { parts: Row[] }): JSX.Element {
  return (
    <>
      <h3>Its {counted(parts.length, 'flow')}</h3>
      <ol class="flow-parts">
        {parts
          .toSorted((a, b) => a.flow.time.localeCompare(b.flow.time))
          .map((part) => (
            <li key={part.id}>
              <span class="muted">{clockText(part.ms)}</span> <Badge outcome={part.outcome} />{' '}
              <span>{partText(part)}</span>
            </li>
          ))}
      </ol>
    </>
  );
}

function Details({ row, live, close }: { row: ConnectionRow; live: Live; close(): void }): JSX.Element {
  const { lead } = row;
  // a lookup can move to the row of its connection while it is open
  const parts = row.parts.length > 0 ? row.parts : [lead];
  // between two hosts, the client's host has its own verdict
  const egress = parts.find(
    ({ flow, to }) => flow.type === 'policy-verdict' && flow.node !== lead.flow.node && to.id === lead.to.id,
  );
  return (
    <Panel title={`${partyTitle(lead.from)} → ${serverText(row)}`} close={close}>
      <p class="muted">{lead.flow.summary}</p>
      {egress && <Explanation flow={egress.flow} live={live} />}
      <Explanation key={lead.id} flow={lead.flow} live={live} />
      {parts.length > 1 && <Parts parts={parts} />}
      <details>
        <summary>All fields</summary>
        <Snippet
          title="JSON"
          text={JSON.stringify(
            parts.map(({ flow }) => flow),
            null,
            2,
          )}
        />
      </details>
    </Panel>
  );
}

function Filters({ address }: Pick<ViewProps, 'address'>): JSX.Element {
  return (
    <>
      <TextField address={address} name="search" label="Search" />
      <MoreFilters
        active={['from', 'to', 'port', 'verdict', 'type'].filter((name) => address.values[name]).length}
      >
        <TextField address={address} name="from" label="From" />
        <TextField address={address} name="to" label="To" />
        <TextField address={address} name="port" label="Port" />
        <Choice address={address} name="verdict" label="Verdict" options={VERDICTS} />
        <Choice address={address} name="type" label="Type" options={TYPES} />
      </MoreFilters>
    </>
  );
}

export function FlowsView({ live, address }: ViewProps): JSX.Element {
  const { connections } = live.traffic;
  const [paused, setPaused] = useState<ConnectionRow[] | undefined>(undefined);
  const [top, setTop] = useState(0);
  const [opened, setOpened] = useState<ConnectionRow | undefined>(undefined);
  const height = ROW_HEIGHTS[useIsNarrow() ? 'narrow' : 'wide'];
  const all = paused ?? connections.list();
  const rows = all.filter(rowFilter(address.values));
  const first = Math.max(0, Math.min(Math.floor(top / height), rows.length) - SPARE_ROWS);
  const visible = rows.slice(first, first + Math.ceil(innerHeight / height) + 2 * SPARE_ROWS);
  // rows must not move while the user reads or selects them
  const pause = (): void => setPaused(all);
  const onScroll = ({ currentTarget }: Event): void => {
    const { scrollTop } = currentTarget as Element;
    setTop(scrollTop);
    if (scrollTop > 0) pause();
  };
  // the margins take the place of the rows that are not drawn, so that the scroll bar fits the whole list
  const margin = `${first * height}px 0 ${(rows.length - first - visible.length) * height}px`;
  return (
    <>
      <div class="toolbar traffic-bar">
        <Filters address={address} />
        <span class="traffic-count">{counted(rows.length, 'connection')}</span>
        <button onClick={() => (paused ? setPaused(undefined) : pause())}>
          {paused ? 'Resume' : 'Pause'}
        </button>
      </div>
      <div class="split">
        <div class="scroll" onScroll={onScroll}>
          <table class="flows" style={{ margin }} aria-label="Flows, the newest first">
            <Head names={COLUMNS} />
            <tbody onFocusIn={pause}>
              {visible.map((row) => (
                <Line key={row.id} row={row} live={live} isOpen={row === opened} open={setOpened} />
              ))}
            </tbody>
          </table>
          {rows.length === 0 && (
            <Empty title={all.length === 0 ? 'No flows yet' : 'No flow matches'}>
              <p>Each new connection, drop, DNS query and request of a container appears here.</p>
            </Empty>
          )}
        </div>
        {opened && <Details key={opened.id} row={opened} live={live} close={() => setOpened(undefined)} />}
      </div>
    </>
  );
}
