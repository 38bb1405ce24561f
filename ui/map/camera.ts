/**
 * Lets the user pan and zoom the map of `weir ui`, with the pointer, two fingers, the wheel and keys. `useCamera` returns
 * the current position and scale, and the event handlers for the frame. Until the user moves it, the map fits itself to
 * its frame, but it never becomes too small to read.
 */
import type { RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Point } from './bends.ts';
import type { Area, Extent } from './layout.ts';

const MARGIN = 16;
/** The limits of the scale that the map chooses by itself. */
const SCALE = { readable: 0.8, largest: 1.15 };
const STEP = 60;
const PAN: Record<string, [number, number]> = {
  ArrowLeft: [STEP, 0],
  ArrowRight: [-STEP, 0],
  ArrowUp: [0, STEP],
  ArrowDown: [0, -STEP],
};
const ZOOM: Record<string, number> = { '+': 1.3, '=': 1.3, '-': 1 / 1.3 };

/** The map's position in its frame, in pixels, and its zoom factor. */
interface View extends Point {
  scale: number;
}

export interface Camera {
  frame: RefObject<HTMLDivElement | null>;
  view: View;
  /** Whether a part of the map is outside of the frame. */
  isCut: boolean;
  zoom(factor: number): void;
  /** Shows the whole map, however small it becomes. */
  fit(): void;
  /** Lets the map choose its position again. */
  reset(): void;
  handlers: {
    onWheel(event: WheelEvent): void;
    onPointerDown(event: PointerEvent): void;
    onKeyDown(event: KeyboardEvent): void;
    onFocusIn(event: FocusEvent): void;
  };
}

type Move = (change: (view: View) => View) => void;

function useSize(frame: Camera['frame']): Extent {
  const [size, setSize] = useState({ width: 1000, height: 600 });
  useLayoutEffect(() => {
    const element = frame.current!;
    const measure = (): void => setSize({ width: element.clientWidth, height: element.clientHeight });
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  return size;
}

/** Centers the map at a scale. Where it is larger than the frame, it shows `focus`, or else its start. */
function centered(drawing: Extent, size: Extent, scale: number, focus?: Area): View {
  const offset = (axis: 'x' | 'y', side: 'width' | 'height'): number => {
    const spare = size[side] - drawing[side] * scale;
    if (spare >= 0) return spare / 2;
    if (focus === undefined) return MARGIN;
    const wanted = Math.max(MARGIN, (size[side] - focus[side] * scale) / 2) - focus[axis] * scale;
    return Math.max(spare - MARGIN, Math.min(MARGIN, wanted));
  };
  return { scale, x: offset('x', 'width'), y: offset('y', 'height') };
}

const panned = (view: View, dx: number, dy: number): View => ({ ...view, x: view.x + dx, y: view.y + dy });

function zoomed(view: View, factor: number, { x, y }: Point): View {
  const by = Math.min(3, Math.max(Math.min(0.2, view.scale), view.scale * factor)) / view.scale;
  return { scale: view.scale * by, x: x - (x - view.x) * by, y: y - (y - view.y) * by };
}

function inFrame(frame: Element, { clientX, clientY }: MouseEvent): Point {
  const { left, top } = frame.getBoundingClientRect();
  return { x: clientX - left, y: clientY - top };
}

const distance = (a: Point, b: Point): number => Math.hypot(a.x - b.x, a.y - b.y);

/** Follows a pointer until it is released. Alone it pans, and with another one of `pointers` it also zooms. */
function drag(down: PointerEvent, pointers: Map<number, Point>, move: Move): void {
  const [frame, id, done] = [down.currentTarget as Element, down.pointerId, new AbortController()];
  const options = { signal: done.signal, capture: true };
  let hasMoved = false;
  pointers.set(id, inFrame(frame, down));
  const follow = (event: PointerEvent): void => {
    const [last, now] = [pointers.get(id), inFrame(frame, event)];
    if (event.pointerId !== id || last === undefined || !(hasMoved ||= distance(last, now) > 4)) return;
    const other = [...pointers].find(([each]) => each !== id)?.[1];
    pointers.set(id, now);
    if (other === undefined) move((view) => panned(view, now.x - last.x, now.y - last.y));
    else move((view) => zoomed(view, distance(now, other) / Math.max(1, distance(last, other)), other));
  };
  const end = (event: PointerEvent): void => {
    if (event.pointerId === id && pointers.delete(id)) setTimeout(() => done.abort());
  };
  addEventListener('pointermove', follow, options);
  // the click at the end of a drag selects nothing
  addEventListener('click', (event) => hasMoved && event.stopPropagation(), options);
  addEventListener('pointerup', end, options);
  addEventListener('pointercancel', end, options);
}

/** Pans the map to an element that the keyboard has reached outside of the frame. */
function reveal(frame: Element, element: Element, move: Move): void {
  const [outer, inner] = [frame.getBoundingClientRect(), element.getBoundingClientRect()];
  const shift = (start: 'left' | 'top', end: 'right' | 'bottom'): number =>
    inner[start] >= outer[start] && inner[end] <= outer[end]
      ? 0
      : (outer[start] + outer[end] - inner[start] - inner[end]) / 2;
  const [dx, dy] = [shift('left', 'right'), shift('top', 'bottom')];
  if (element.matches(':focus-visible') && (dx !== 0 || dy !== 0)) move((view) => panned(view, dx, dy));
}

/** `focus` is the part of the drawing that must be visible if the whole does not fit. */
export function useCamera(drawing: Extent, focus: Area | undefined): Camera {
  const frame = useRef<HTMLDivElement>(null);
  const size = useSize(frame);
  const [pointers] = useState(() => new Map<number, Point>());
  // undefined as long as the map chooses its position
  const [moved, setMoved] = useState<View | undefined>(undefined);
  const whole = Math.max(
    0.02,
    Math.min(
      SCALE.largest,
      (size.width - 2 * MARGIN) / drawing.width,
      (size.height - 2 * MARGIN) / drawing.height,
    ),
  );
  const view = moved ?? centered(drawing, size, Math.max(SCALE.readable, whole), focus);
  const move: Move = (change) => setMoved((before) => change(before ?? view));
  const zoom = (factor: number, at = { x: size.width / 2, y: size.height / 2 }): void =>
    move((before) => zoomed(before, factor, at));
  const fit = (): void => setMoved(whole < SCALE.readable ? centered(drawing, size, whole) : undefined);
  const handlers: Camera['handlers'] = {
    onWheel: (event) => {
      event.preventDefault();
      zoom(Math.exp(-event.deltaY / 500), inFrame(frame.current!, event));
    },
    onPointerDown: (event) => {
      if (event.button === 0) drag(event, pointers, move);
    },
    onFocusIn: ({ target }) => reveal(frame.current!, target as Element, move),
    onKeyDown: (event) => {
      const [step, factor] = [PAN[event.key], ZOOM[event.key]];
      if (event.ctrlKey || event.metaKey || event.altKey) return;
      if (step !== undefined) move((before) => panned(before, ...step));
      else if (factor !== undefined) zoom(factor);
      else if (event.key === '0') fit();
      else return;
      event.preventDefault();
    },
  };
  const isCut =
    Math.min(
      view.x,
      view.y,
      size.width - view.x - drawing.width * view.scale,
      size.height - view.y - drawing.height * view.scale,
    ) < 0;
  return { frame, view, isCut, zoom, fit, reset: () => setMoved(undefined), handlers };
}
