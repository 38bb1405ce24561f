/** Draws the map. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { counted, rateText } from '../model/flow-text.ts';
import type { Graph } from '../model/graph.ts';
import { type Party, titleOf } from '../model/party.ts';
import type { Edge } from '../model/traffic.ts';
import { MARKS } from '../views/parts.tsx';
import { useCamera } from './camera.ts';
import { type Drawing, LABEL, Layout, NODE, pathOf, type Point, type Route } from './layout.ts';

/** Below this scale, small texts cannot be read. */
const FAR = 0.5;

interface Props {
  graph: Graph;
  now: number;
  edge: string | undefined;
  party: string | undefined;
  select(selection: { edge?: string; party?: string }): void;
  showProject(name: string): void;
}

interface Pressable {
  state: string;
  press(): void;
  reveal(point: Point): void;
}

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

type EdgeProps = Pressable & { edge: Edge; route: Route; rate: number };

function edgeClass({ edge, route, rate, state }: EdgeProps): string {
  return `${edge.outcome} ${state} ${rate === 0 && !edge.isOpen ? 'idle' : ''} ${route.isDirect ? 'direct' : ''}`;
}

function EdgeLine(props: EdgeProps): JSX.Element {
  const path = pathOf(props.route.points);
  const width = (1.5 + Math.log10(1 + props.rate)).toFixed(1);
  return (
    <g class={`wire ${edgeClass(props)}`} onClick={props.press}>
      <path class="reach" d={path} />
      <path class="line" d={path} stroke-width={width} marker-end={`url(#${props.edge.outcome})`} />
    </g>
  );
}

function EdgeLabel(props: EdgeProps): JSX.Element {
  const { from, to, outcome, ports, isOpen } = props.edge;
  const at = props.route.label;
  const name = `${titleOf(from)} to ${titleOf(to)}, port ${ports.join(', ')}, ${outcome}`;
  const mark = outcome === 'allowed' ? '' : `${MARKS[outcome]} `;
  const activity = isOpen && props.rate === 0 ? 'open' : rateText(props.rate);
  const text = `${mark}${ports[0]}${ports.length > 1 ? ` +${ports.length - 1}` : ''} · ${activity}`;
  const [width, height] = [Math.max(LABEL.width - 30, text.length * 6.6 + 16), LABEL.height];
  return (
    <g
      class={`edge ${edgeClass(props)}`}
      transform={`translate(${at.x} ${at.y})`}
      {...button(props, `${name}: ${text}`, at)}
    >
      <rect x={-width / 2} y={-height / 2} width={width} height={height} rx={height / 2} />
      <text y={4}>{text}</text>
    </g>
  );
}

function captionOf({ kind }: Party, running: number): string {
  if (kind === 'host' || kind === 'outside') return kind;
  return running === 0 ? 'not running' : counted(running, 'container');
}

function PartyShape(props: Pressable & { party: Party; at: Point; running: number }): JSX.Element {
  const { party, at, running, state } = props;
  const { width, height } = NODE;
  const [name, caption] = [shortened(party.name, 20), captionOf(party, running)];
  const where = party.project === undefined ? '' : `${party.project}: `;
  return (
    <g
      class={`party ${party.kind} ${state}`}
      transform={`translate(${at.x} ${at.y})`}
      {...button(props, `${where}${name} ${caption}`, at)}
    >
      <title>{titleOf(party)}</title>
      <rect
        x={-width / 2}
        y={-height / 2}
        width={width}
        height={height}
        rx={party.kind === 'outside' ? 24 : 8}
      />
      <text class={party.name.length > 14 ? 'name long' : 'name'} y={-2}>
        {name}{' '}
      </text>
      <text class="caption" y={14}>
        {caption}
      </text>
    </g>
  );
}

function Groups({ drawing, scale, props }: { drawing: Drawing; scale: number; props: Props }): JSX.Element {
  const size = scale < FAR ? Math.min(64, 13 / scale) : 13;
  const shapes = drawing.groups.map(({ title, ...box }) => (
    <g class="group">
      <rect {...box} rx={12} />
      <text
        x={box.x + 12}
        y={scale < FAR ? box.y - 10 : box.y + 20}
        font-size={size}
        onClick={() => props.graph.projects.includes(title) && props.showProject(title)}
      >
        {shortened(title, Math.max(8, Math.floor(box.width / size / 0.62)))}
      </text>
    </g>
  ));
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
    <span class="muted">port · rate of flows</span>
  </p>
);

function stateOf({ id, from, to }: Edge, { edge, party }: Props): string {
  if (id === edge) return 'selected';
  if (party === undefined) return '';
  return from.id === party || to.id === party ? 'near' : 'faint';
}

export function Canvas(props: Props): JSX.Element {
  const { graph, now, select } = props;
  const [layout] = useState(() => new Layout());
  const drawing = layout.of(graph.parties, graph.edges);
  const { frame, view, zoom, fit, reveal, handlers } = useCamera(drawing);
  const edges = graph.edges.map((edge): EdgeProps => {
    const [route, press] = [drawing.routes.get(edge.id)!, () => select({ edge: edge.id })];
    return { edge, route, press, reveal, rate: edge.rate(now), state: stateOf(edge, props) };
  });
  const parties = graph.parties.map((party) => (
    <PartyShape
      key={party.id}
      {...{ party, reveal }}
      at={drawing.nodes.get(party.id)!}
      running={graph.running.get(party.id) ?? 0}
      state={party.id === props.party ? 'selected' : ''}
      press={() => select({ party: party.id })}
    />
  ));
  return (
    <div class="canvas">
      <svg
        ref={frame}
        class={view.scale < FAR ? 'far' : ''}
        role="group"
        tabindex={0}
        aria-label="Map. Arrow keys move it, plus and minus zoom, 0 shows all."
        {...handlers}
      >
        <defs>{ARROWS}</defs>
        <g transform={`translate(${view.x} ${view.y}) scale(${view.scale})`}>
          <Groups drawing={drawing} scale={view.scale} props={props} />
          <g>
            {edges.map((each) => (
              <EdgeLine key={each.edge.id} {...each} />
            ))}
          </g>
          <g>
            {edges.map((each) => (
              <EdgeLabel key={each.edge.id} {...each} />
            ))}
          </g>
          <g>{parties}</g>
        </g>
      </svg>
      <div class="zoom">
        <button aria-label="Zoom in" onClick={() => zoom(1.4)}>
          +
        </button>
        <button aria-label="Zoom out" onClick={() => zoom(1 / 1.4)}>
          −
        </button>
        <button onClick={fit}>Fit</button>
      </div>
      {LEGEND}
    </div>
  );
}
