/**
 * Shows the map as a list, for a phone. It has the same boxes as the drawing (canvas.tsx), and each line is a row in the box
 * of its client.
 */
import type { JSX } from 'preact';
import { rowLimits } from '../model/box-rows.ts';
import type { Box } from '../model/fold.ts';
import { partyName, partyTitle } from '../model/party.ts';
import { byRank } from '../model/thin-out.ts';
import { boxClass, BoxContent, FoldButton, type MapProps, wireKey, WireRow } from './box.tsx';

/** The most lines that a box lists. Its panel has all. */
const MAX_LINES = 6;

/** Outside clients come first, and hosts last. */
const sortKey = ({ frame, party }: Box): string =>
  `${party.kind === 'outside' ? 0 : party.kind === 'host' ? 2 : 1}${frame ?? partyTitle(party)}`;

function ListedBox({ box, map, limit }: { box: Box; map: MapProps; limit: number }): JSX.Element {
  const wires = byRank(map.folded.wires.filter(({ from }) => from.id === box.party.id));
  return (
    <div class={boxClass(box, map)}>
      <BoxContent box={box} map={map} limit={limit}>
        {wires.slice(0, MAX_LINES).map((wire) => (
          <WireRow
            key={wireKey(wire)}
            wire={wire}
            map={map}
            text={`→ ${wire.to.project === box.frame ? partyName(wire.to) : partyTitle(wire.to)}`}
            note={wire.to.kind === 'host' && 'host'}
          />
        ))}
        {wires.length > MAX_LINES && (
          <button class="box-row more" onClick={() => map.select({ party: box.party.id })}>
            <span>
              All {wires.length} connections <span aria-hidden="true">›</span>
            </span>
          </button>
        )}
      </BoxContent>
    </div>
  );
}

export function MapList(map: MapProps): JSX.Element {
  const boxes = map.folded.boxes.toSorted((a, b) => sortKey(a).localeCompare(sortKey(b)));
  const limitOf = rowLimits(boxes);
  const listed = (box: Box): JSX.Element => (
    <ListedBox key={box.party.id} box={box} map={map} limit={limitOf(box)} />
  );
  return (
    <div class="scroll map-list">
      {boxes.map((box) => {
        const { frame } = box;
        if (frame === undefined) return listed(box);
        const members = boxes.filter((each) => each.frame === frame);
        return (
          box === members[0] && (
            <div key={`\n${frame}`} class="map-frame">
              <FoldButton title={frame} isFolded={false} map={map} />
              {members.map(listed)}
            </div>
          )
        );
      })}
    </div>
  );
}
