/**
 * Draws the map of `weir ui`, which shows who talks to whom. Boxes (box.tsx) and labels are HTML, and the lines behind them
 * are SVG. The browser sizes each box for its whole text. Then layout.ts computes the positions, and camera.ts pans and
 * zooms.
 *
 * A line is a "wire": one edge, or several if one of its ends is a folded project (../model/fold.ts).
 */
import type { JSX, RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { rowLimits } from '../model/box-rows.ts';
import { foldId, type Wire } from '../model/fold.ts';
import { FAILING, SIGNS, STANDING_TEXTS, type WireText, wireText } from '../model/wire-text.ts';
import {
  boxClass,
  BoxContent,
  FoldButton,
  isSelected,
  type MapProps,
  nameWith,
  wireKey,
  wireSelection,
} from './box.tsx';
import type { Point } from './bends.ts';
import { type Camera, useCamera } from './camera.ts';
import { type Area, type Drawing, Layout, svgPath } from './layout.ts';
import { MapList } from './list.tsx';

/** With more lines, labels omit the rate. */
const MAX_RATES = 8;
/** The room for a label with a rate or bytes. It is fixed, so that a new value moves nothing. */
const LABEL_WIDTHS = { rate: 108, bytes: 72, both: 150 };
const NOTHING: Drawing = { width: 1, height: 1, nodes: new Map(), frames: new Map(), routes: new Map() };

interface Line {
  wire: Wire;
  text: WireText;
  label: string;
  labelWidth: number;
}

function listLines({ folded: { wires }, recentSeconds, measure }: MapProps): Line[] {
  const hasRates = wires.length <= MAX_RATES;
  const [least, most] = measure === '' ? [0, LABEL_WIDTHS.rate] : [LABEL_WIDTHS.bytes, LABEL_WIDTHS.both];
  return wires.map((wire) => {
    const text = wireText(wire, recentSeconds, measure);
    const port = wireText(wire, recentSeconds, '').short;
    const labelWidth = Math.max(hasRates ? most : least, port.length * 8 + 12);
    return { wire, text, label: hasRates ? text.full : text.short, labelWidth };
  });
}

/** Measures the boxes in `sheet` after each rendering, and returns their layout. Undefined if there is none. */
function useDrawing(
  sheet: RefObject<HTMLElement | null>,
  { folded }: MapProps,
  lines: Line[],
): Drawing | undefined {
  const [layout] = useState(() => new Layout());
  const [drawing, setDrawing] = useState<Drawing | undefined>(NOTHING);
  useLayoutEffect(() => {
    const elements = sheet.current?.querySelectorAll<HTMLElement>('.map-box');
    if (elements === undefined) return;
    const nodes = folded.boxes.map(({ party: { id }, frame }, at) => {
      const { offsetWidth: width, offsetHeight: height } = elements[at]!;
      return { id, frame, width, height };
    });
    const links = lines.map(({ wire, labelWidth }) => ({
      id: wireKey(wire),
      from: wire.from.id,
      to: wire.to.id,
      labelWidth,
    }));
    setDrawing(layout.of(nodes, links));
  }, [folded]);
  return drawing;
}

const placed = (at: Point | undefined): Record<string, string | number> =>
  at === undefined ? { opacity: 0 } : { left: `${at.x}px`, top: `${at.y}px` };

const ARROWS = Object.keys(SIGNS).map((standing) => (
  <marker
    id={`arrow-${standing}`}
    class={standing}
    viewBox="0 0 10 10"
    refX={9}
    refY={5}
    orient="auto"
    markerUnits="userSpaceOnUse"
    markerWidth={9}
    markerHeight={9}
  >
    <path d="M0 0L10 5L0 10z" />
  </marker>
));

interface LinesProps {
  map: MapProps;
  lines: Line[];
  drawing: Drawing;
  /** The ID of the box or wire under the pointer or with the focus. */
  pointed: string | undefined;
  point(id: string | undefined): void;
}

/** Returns the events that make an element the pointed one. */
function pointing(id: string, point: LinesProps['point']): object {
  const [enter, leave] = [() => point(id), () => point(undefined)];
  return { onPointerEnter: enter, onPointerLeave: leave, onFocusIn: enter, onFocusOut: leave };
}

/** Draws the lines and their labels. Those of the pointed or selected box or wire stand out. */
function Lines({ map, lines, drawing, pointed, point }: LinesProps): JSX.Element {
  const id = pointed ?? map.selection.party;
  const isNear = ({ wire }: Line): boolean =>
    [wire.id, wire.from.id, wire.to.id].includes(id ?? '') || isSelected(wire, map.selection);
  const others = lines.some(isNear) ? 'faint' : '';
  const drawn = lines.flatMap((line) => {
    const { wire, text } = line;
    const route = drawing.routes.get(wireKey(wire));
    const state = `${wire.standing} ${text.trouble === undefined ? '' : 'failing'} ${isNear(line) ? 'near' : others}`;
    const events = { ...pointing(wire.id, point), onClick: () => map.select(wireSelection(wire)) };
    return route === undefined ? [] : { ...line, route, state, events };
  });
  return (
    <>
      <svg width={drawing.width} height={drawing.height} aria-hidden="true">
        <defs>{ARROWS}</defs>
        {drawn.map(({ wire, text, route, state, events }) => (
          <g key={wire.id} class={`map-line ${state} ${text.isIdle ? 'idle' : ''}`} {...events}>
            <path class="reach" d={svgPath(route)} />
            <path
              class="stroke"
              d={svgPath(route)}
              stroke-width={(1.5 + Math.min(3, text.weight)).toFixed(1)}
              marker-end={`url(#arrow-${text.trouble === undefined ? wire.standing : 'audited'})`}
            />
          </g>
        ))}
      </svg>
      {drawn.map(({ wire, text, label, route, state, events }) => (
        <button
          key={wireKey(wire)}
          class={`edge map-label ${state}`}
          style={placed(route.label)}
          aria-label={nameWith(label, text.name)}
          aria-pressed={isSelected(wire, map.selection)}
          title={`${text.name}\n${text.details}`.trim()}
          {...events}
        >
          {label}
        </button>
      ))}
    </>
  );
}

function Foot({ zoom, fit, isCut }: Pick<Camera, 'zoom' | 'fit' | 'isCut'>): JSX.Element {
  return (
    <div class="map-foot">
      <p>
        {(['allowed', 'denied', 'lifted', 'audited'] as const).map((standing) => (
          <span class={`map-key ${standing}`}>
            {SIGNS[standing]} {STANDING_TEXTS[standing]}
          </span>
        ))}
        <span class="map-key failing">{FAILING} failing</span>
      </p>
      {isCut && <span class="muted">Drag to see the rest</span>}
      <button aria-label="Zoom in" onClick={() => zoom(1.4)}>
        +
      </button>
      <button aria-label="Zoom out" onClick={() => zoom(1 / 1.4)}>
        −
      </button>
      <button onClick={fit}>Fit</button>
    </div>
  );
}

/** Returns the place of the selection, or else of the group that the user has last folded or opened. */
function focusArea(
  { folded, selection }: MapProps,
  { nodes, frames, routes }: Drawing,
  title: string,
): Area | undefined {
  const wire = folded.wires.find((each) => isSelected(each, selection));
  const label = wire && routes.get(wireKey(wire))?.label;
  if (label !== undefined) return { ...label, width: 0, height: 0 };
  const box = folded.boxes.find(
    ({ party, sites, inner }) =>
      party.id === selection.party ||
      selection.wire?.startsWith(`${party.id} `) ||
      (selection.edge !== undefined && [...sites, ...inner].some(({ id }) => id === selection.edge)),
  );
  return nodes.get(box?.party.id ?? foldId(title)) ?? frames.get(title);
}

export function Canvas(props: MapProps): JSX.Element {
  const sheet = useRef<HTMLDivElement>(null);
  const [pointed, point] = useState<string | undefined>(undefined);
  const [toggled, setToggled] = useState('');
  const lines = listLines(props);
  const laidOut = useDrawing(sheet, props, lines);
  const drawing = laidOut ?? NOTHING;
  const { frame, view, handlers, reset, ...controls } = useCamera(
    drawing,
    focusArea(props, drawing, toggled),
  );
  if (laidOut === undefined) return <MapList {...props} />;
  const setFolded = (title: string, isFolded: boolean): void => {
    props.setFolded(title, isFolded);
    setToggled(title);
    reset();
  };
  const [map, limitOf] = [{ ...props, setFolded }, rowLimits(props.folded.boxes)];
  return (
    <div class="map">
      <div
        ref={frame}
        class="map-window"
        role="group"
        tabIndex={0}
        aria-label="Map. Arrow keys move it, plus and minus zoom, 0 shows all."
        {...handlers}
      >
        <div
          ref={sheet}
          class="map-sheet"
          style={{ transform: `translate(${view.x}px, ${view.y}px) scale(${view.scale})` }}
        >
          {[...drawing.frames].map(([title, area]) => (
            <div
              key={title}
              class="map-frame"
              style={{ ...placed(area), width: `${area.width}px`, height: `${area.height}px` }}
            >
              <FoldButton title={title} isFolded={false} map={map} />
            </div>
          ))}
          {map.folded.boxes.map((box) => (
            <div
              key={`\n${box.party.id}`}
              class={boxClass(box, map)}
              style={placed(drawing.nodes.get(box.party.id))}
              {...pointing(box.party.id, point)}
            >
              <BoxContent box={box} map={map} limit={limitOf(box)} />
            </div>
          ))}
          <Lines map={map} lines={lines} drawing={drawing} pointed={pointed} point={point} />
        </div>
      </div>
      <Foot {...controls} />
    </div>
  );
}
