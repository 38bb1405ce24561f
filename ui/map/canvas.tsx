/**
 * Draws the map of `weir ui`, which shows who talks to whom, as SVG. It also handles selecting by pointer and keyboard;
 * layout.ts computes the positions, and camera.ts pans and zooms.
 *
 * A box is a "party": a service, a container, a host or an external server (../model/party.ts). An "edge" is the
 * traffic from one party to another with one outcome: allowed, denied or audited. The user can "fold" a whole project
 * into one box (../model/fold.ts). A line is a "wire": one edge, or several if one of its ends is folded. A "reading"
 * is the label and width that the traffic gives a line (../model/measure.ts).
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted } from '../model/flow-text.ts';
import type { Fold, Folded, Wire } from '../model/fold.ts';
import type { Graph } from '../model/graph.ts';
import { type Reading, measureEdges } from '../model/measure.ts';
import { partyName, type Party, partyTitle } from '../model/party.ts';
import { MARKS } from '../parts.tsx';
import { type Camera, useCamera } from './camera.ts';
import { type Drawing, Layout, svgPath, type Route, type Size } from './layout.ts';
import type { Point } from './router.ts';

/** Below this scale, small texts cannot be read. */
const FAR = 0.5;
const FAILING = '▲';

interface Props {
  graph: Graph;
  folded: Folded;
  /** The time that the recent totals cover, for computing rates. */
  recentSeconds: number;
  /** What the labels of lines show: a key of `MEASURES` (model/measure.ts). */
  measure: string;
  /** The IDs of the selected edge and of the selected party. */
  edge: string | undefined;
  party: string | undefined;
  select(selection: { edge?: string; party?: string }): void;
  setFolded(titles: string[], isFolded: boolean): void;
}

interface Pressable {
  /** The CSS class for the selection: "selected", "near" (a line of the selected box), "faint" (other lines), or "". */
  state: string;
  press(): void;
  reveal(point: Point): void;
}

/** Returns the attributes that make an SVG element act as a button. When it gets the focus, the map pans to `at`. */
function button({ state, press, reveal }: Pressable, name: string, at: Point): object {
  return {
    role: 'button',
    tabindex: 0,
    'aria-label': name,
    'aria-pressed': state === 'selected',
    onClick: press,
    onFocus: () => reveal(at),
    onKeyDown: (event: KeyboardEvent) => {
      if (event.key !== 'Enter' && event.key !== ' ') return;
      event.preventDefault();
      press();
    },
  };
}

function shortened(text: string, length: number): string {
  return text.length <= length ? text : `${text.slice(0, length / 2 - 1)}…${text.slice(-length / 2)}`;
}

type EdgeProps = Pressable & {
  wire: Wire;
  route: Route;
  size: Size;
  reading: Reading;
};

function classes(flags: Record<string, unknown>): string {
  return Object.keys(flags)
    .filter((name) => flags[name])
    .join(' ');
}

function edgeClass({ wire, route, state, reading }: EdgeProps): string {
  const flags = {
    idle: reading.isIdle,
    direct: route.isSelfRouted,
    covered: route.isCovered,
    failing: reading.trouble,
  };
  return `${wire.outcome} ${state} ${classes(flags)}`;
}

function EdgeLine(props: EdgeProps): JSX.Element {
  const path = svgPath(props.route);
  const width = (1.5 + Math.min(5, props.reading.weight)).toFixed(1);
  // a failing line gets the arrowhead of audited lines
  const arrow = props.reading.trouble === undefined ? props.wire.outcome : 'audited';
  return (
    <g class={`wire ${edgeClass(props)}`} onClick={props.press}>
      <path class="reach" d={path} />
      <path class="line" d={path} stroke-width={width} marker-end={`url(#${arrow})`} />
    </g>
  );
}

function EdgeLabel(props: EdgeProps): JSX.Element {
  const { wire, reading, size } = props;
  const { trouble, details } = reading;
  const { from, to, outcome } = wire;
  const ports = [...new Set(wire.edges.flatMap((edge) => edge.summary.ports))];
  const at = props.route.label;
  const name = `${partyTitle(from)} to ${partyTitle(to)}, port ${ports.join(', ')}, ${outcome}`;
  const mark =
    (outcome === 'allowed' ? '' : `${MARKS[outcome]} `) + (trouble === undefined ? '' : `${FAILING} `);
  // the first port, and the number of further ones, as in "443 +2"
  const short = `${mark}${ports[0]}${ports.length > 1 ? ` +${ports.length - 1}` : ''}`;
  const full = `${short} · ${trouble ?? reading.text}`;
  const bytes = trouble === undefined && reading.sum && mark + (size.isCompact ? reading.sum : reading.text);
  const text = bytes || (size.isCompact ? short : full);
  const [width, { height }] = [Math.max(size.label.width * 0.7, text.length * 6.6 + 12), size.label];
  return (
    <g
      class={`edge ${edgeClass(props)}`}
      transform={`translate(${at.x} ${at.y})`}
      {...button(props, `${name}: ${full}`, at)}
    >
      <title>{`${name}: ${full}\n${details}`.trim()}</title>
      <rect x={-width / 2} y={-height / 2} width={width} height={height} rx={height / 2} />
      <text y={4}>{text}</text>
    </g>
  );
}

type PartyProps = Pressable & {
  party: Party;
  at: Point;
  size: Size;
  running: number;
  fold: Fold | undefined;
  hasErrors: boolean;
};

function partyCaption({ party: { kind, cluster }, running, fold, hasErrors }: PartyProps): string {
  if (fold !== undefined) {
    const mark = fold.denied > 0 ? `, ${MARKS.denied} ${fold.denied}` : '';
    return `${fold.members} folded${mark}${hasErrors ? `, ${FAILING}` : ''}`;
  }
  if (kind === 'host' || kind === 'outside') return kind;
  if (cluster !== undefined) return 'other cluster';
  return running === 0 ? 'not running' : counted(running, 'container');
}

function partyClass({ party: { kind, cluster }, state, running, fold, hasErrors }: PartyProps): string {
  const remote = cluster !== undefined;
  const gone = running === 0 && !remote && (kind === 'service' || kind === 'container');
  return `party ${kind} ${state} ${classes({ gone, remote, troubled: fold?.denied, failing: hasErrors })}`;
}

function PartyShape(props: PartyProps): JSX.Element {
  const { party, at, size, fold } = props;
  const { width, height } = size.node;
  const [name, caption] = [shortened(partyName(party), size.isCompact ? 16 : 20), partyCaption(props)];
  const where = party.project === undefined ? '' : `${party.project}: `;
  const hasCaption = !size.isCompact || fold !== undefined;
  const [nameY, captionY] = size.isCompact ? [hasCaption ? -1 : 5, 12] : [-2, 14];
  return (
    <g
      class={partyClass(props)}
      transform={`translate(${at.x} ${at.y})`}
      {...button(props, `${where}${name} ${caption}`, at)}
    >
      <title>{`${partyTitle(party)}: ${caption}`}</title>
      <rect
        x={-width / 2}
        y={-height / 2}
        width={width}
        height={height}
        rx={party.kind === 'outside' ? height / 2 : 8}
      />
      <text class={partyName(party).length > (size.isCompact ? 12 : 14) ? 'name long' : 'name'} y={nameY}>
        {name}{' '}
      </text>
      {hasCaption && (
        <text class="caption" y={captionY}>
          {caption}
        </text>
      )}
    </g>
  );
}

type GroupsProps = Pick<Pressable, 'reveal'> & { drawing: Drawing; scale: number; fold(title: string): void };

function Groups({ drawing, scale, fold, reveal }: GroupsProps): JSX.Element {
  const size = scale < FAR ? Math.min(26, 13 / scale) : 13;
  const shapes = drawing.groups.map(({ title, ...box }) => {
    const text = shortened(title, Math.max(8, Math.floor(box.width / size / 0.62) - 4));
    return (
      <g class="group">
        <rect {...box} rx={12} />
        <text
          x={box.x + 12}
          y={box.y + 20}
          font-size={size}
          {...button({ state: '', press: () => fold(title), reveal }, `Fold ${text}`, box)}
        >
          ▾ {text}
        </text>
      </g>
    );
  });
  return <g>{shapes}</g>;
}

const ARROWS = Object.keys(MARKS).map((outcome) => (
  <marker
    id={outcome}
    class={outcome}
    viewBox="0 0 10 10"
    refX={9}
    refY={5}
    orient="auto"
    markerUnits="userSpaceOnUse"
    markerWidth={10}
    markerHeight={10}
  >
    <path d="M0 0L10 5L0 10z" />
  </marker>
));

const LEGEND = (
  <p class="legend">
    <span class="key allowed" /> allowed <span class="key denied" /> {MARKS.denied} denied{' '}
    <span class="key audited" /> {MARKS.audited} audited
    <span class="key failing" /> {FAILING} failing
    <span class="muted">A title folds its project</span>
  </p>
);

function wireState({ edges, from, to }: Wire, { edge, party }: Props): string {
  if (edges.some(({ id }) => id === edge)) return 'selected';
  if (party === undefined) return '';
  return from.id === party || to.id === party ? 'near' : 'faint';
}

interface Scene extends Pick<Camera, 'reveal'> {
  drawing: Drawing;
  unfold(...boxes: Party[]): void;
}

function edgeProps(props: Props, { drawing, reveal, unfold }: Scene): EdgeProps[] {
  const [{ folded, select }, { size }] = [props, drawing];
  return folded.wires.map((wire): EdgeProps => {
    const press = (): void =>
      wire.edges.length === 1 ? select({ edge: wire.edges[0]!.id }) : unfold(wire.from, wire.to);
    const [route, reading] = [
      drawing.routes.get(wire.id)!,
      measureEdges(wire.edges, props.recentSeconds, props.measure),
    ];
    return { wire, route, size, press, reveal, reading, state: wireState(wire, props) };
  });
}

function partyElements(props: Props, { drawing, reveal, unfold }: Scene): JSX.Element[] {
  const [{ graph, folded, select }, { size }] = [props, drawing];
  return folded.parties.map((party) => (
    <PartyShape
      key={party.id}
      party={party}
      reveal={reveal}
      size={size}
      at={drawing.nodes.get(party.id)!}
      hasErrors={folded.folds.get(party.id)?.edges.some(({ summary }) => summary.trouble) === true}
      fold={folded.folds.get(party.id)}
      running={graph.running.get(party.id) ?? 0}
      state={party.id === props.party ? 'selected' : ''}
      press={() => (party.kind === 'fold' ? unfold(party) : select({ party: party.id }))}
    />
  ));
}

function Zoom({ zoom, fit }: Pick<Camera, 'zoom' | 'fit'>): JSX.Element {
  return (
    <div class="zoom">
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

export function Canvas(props: Props): JSX.Element {
  const { folded } = props;
  const [layout] = useState(() => new Layout());
  const drawing = layout.of(folded.parties, folded.wires);
  const { size } = drawing;
  const { frame, view, zoom, fit, reveal, handlers } = useCamera(drawing);
  const setFolded = (titles: string[], isFolded: boolean): void => {
    props.setFolded(titles, isFolded);
    fit();
    frame.current?.focus({ preventScroll: true }); // the pressed element goes away
  };
  const unfold = (...boxes: Party[]): void =>
    setFolded(
      boxes.flatMap(({ kind, name }) => (kind === 'fold' ? name : [])),
      false,
    );
  const scene = { drawing, reveal, unfold };
  const edges = edgeProps(props, scene);
  return (
    <div class="canvas">
      <svg
        ref={frame}
        class={`${view.scale < FAR ? 'far' : ''} ${size.isCompact ? 'compact' : ''}`}
        role="group"
        tabindex={0}
        aria-label="Map. Arrow keys move it, plus and minus zoom, 0 shows all."
        {...handlers}
      >
        <defs>{ARROWS}</defs>
        <g transform={`translate(${view.x} ${view.y}) scale(${view.scale})`}>
          <Groups
            drawing={drawing}
            reveal={reveal}
            scale={view.scale}
            fold={(title) => setFolded([title], true)}
          />
          <g>
            {edges.map((each) => (
              <EdgeLine key={each.wire.id} {...each} />
            ))}
          </g>
          <g>
            {edges.map((each) => (
              <EdgeLabel key={each.wire.id} {...each} />
            ))}
          </g>
          <g>{partyElements(props, scene)}</g>
        </g>
      </svg>
      <Zoom zoom={zoom} fit={fit} />
      {LEGEND}
    </div>
  );
}
