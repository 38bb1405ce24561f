/**
 * The view "Flows" of `weir ui`: a live table of the newest flows, with filters, and a panel that explains the selected
 * one. Only the visible rows are in the document, so that a long list stays fast.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted, detailText, momentText, flowPortText, ruleName } from '../model/flow-text.ts';
import { partyTitle } from '../model/party.ts';
import { rowFilter } from '../model/row-filter.ts';
import type { Row } from '../model/edge.ts';
import { Explanation } from './explanation.tsx';
import { Badge, Choice, Empty, Head, Panel, Snippet, TextField, type ViewProps } from '../parts.tsx';

/** The height of a row in pixels, which must match style.css. */
const ROW_HEIGHT = 34;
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

function Line({ row, isOpen, open }: { row: Row; isOpen: boolean; open(row: Row): void }): JSX.Element {
  const { flow, from, to, ms, outcome } = row;
  return (
    <tr class={isOpen ? 'open' : ''} onClick={() => open(row)}>
      <td>
        <button class="link">{momentText(ms, Date.now())}</button>
      </td>
      <td>
        <Badge outcome={outcome} />
      </td>
      <td>
        {from.kind === 'outside' ? flow.source.ip : partyTitle(from)}{' '}
        <span class="muted">{flow.source.process?.command}</span>
      </td>
      <td>{partyTitle(to)}</td>
      <td>{flowPortText(flow)}</td>
      <td>{detailText(flow)}</td>
      <td class="muted">{flow.ruleLabels.map(ruleName).join(', ')}</td>
      <td class="muted">{flow.node}</td>
    </tr>
  );
}

function Filters({ address }: Pick<ViewProps, 'address'>): JSX.Element {
  return (
    <>
      <TextField address={address} name="search" label="Search" />
      <TextField address={address} name="from" label="From" />
      <TextField address={address} name="to" label="To" />
      <TextField address={address} name="port" label="Port" />
      <Choice address={address} name="verdict" label="Verdict" options={VERDICTS} />
      <Choice address={address} name="type" label="Type" options={TYPES} />
    </>
  );
}

export function FlowsView({ live: { traffic }, address }: ViewProps): JSX.Element {
  const [paused, setPaused] = useState<Row[] | undefined>(undefined);
  const [top, setTop] = useState(0);
  const [opened, setOpened] = useState<Row | undefined>(undefined);
  const all = paused ?? traffic.rows;
  const rows = all.filter(rowFilter(address.values)).reverse();
  const first = Math.max(0, Math.min(Math.floor(top / ROW_HEIGHT), rows.length) - SPARE_ROWS);
  const visible = rows.slice(first, first + Math.ceil(innerHeight / ROW_HEIGHT) + 2 * SPARE_ROWS);
  // rows must not move while the user reads or selects them
  const pause = (): void => setPaused((before) => before ?? [...traffic.rows]);
  const onScroll = ({ currentTarget }: Event): void => {
    const { scrollTop } = currentTarget as Element;
    setTop(scrollTop);
    if (scrollTop > 0) pause();
  };
  // the margins take the place of the rows that are not drawn, so that the scroll bar fits the whole list
  const margin = `${first * ROW_HEIGHT}px 0 ${(rows.length - first - visible.length) * ROW_HEIGHT}px`;
  return (
    <>
      <div class="toolbar">
        <Filters address={address} />
        <span class="summary">{counted(rows.length, 'flow')}</span>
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
                <Line key={row.id} row={row} isOpen={row === opened} open={setOpened} />
              ))}
            </tbody>
          </table>
          {rows.length === 0 && (
            <Empty title={all.length === 0 ? 'No flows yet' : 'No flow matches'}>
              <p>Each new connection, drop, DNS query and request of a container appears here.</p>
            </Empty>
          )}
        </div>
        {opened && (
          <Panel
            key={opened.id}
            title={`${partyTitle(opened.from)} → ${partyTitle(opened.to)}`}
            close={() => setOpened(undefined)}
          >
            <p class="muted">{opened.flow.summary}</p>
            <Explanation flow={opened.flow} />
            <details>
              <summary>All fields</summary>
              <Snippet title="JSON" text={JSON.stringify(opened.flow, null, 2)} />
            </details>
          </Panel>
        )}
      </div>
    </>
  );
}
