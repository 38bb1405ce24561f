/**
 * Lets the user pan and zoom the map of `weir ui`, with the pointer, the wheel and keys. `useCamera` returns the
 * current position and scale, and the event handlers for the SVG element. The map fits itself to its frame until the
 * user moves it.
 */
import type { RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Drawing } from './layout.ts';
import type { Point } from './router.ts';

const MARGIN = 24;
/** The height of the legend and the buttons. */
const FOOT = 36;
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
  frame: RefObject<SVGSVGElement | null>;
  view: View;
  zoom(factor: number): void;
  fit(): void;
  /** Pans the map so that a point of the drawing is visible. */
  reveal(point: Point): void;
  handlers: {
    onWheel(event: WheelEvent): void;
    onPointerDown(event: PointerEvent): void;
    onKeyDown(event: KeyboardEvent): void;
  };
}

function useSize(frame: Camera['frame']): Point {
  const [size, setSize] = useState({ x: 1000, y: 600 });
  useLayoutEffect(() => {
    const element = frame.current!;
    const measure = (): void => setSize({ x: element.clientWidth, y: element.clientHeight });
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    measure();
    return () => observer.disconnect();
  }, []);
  return size;
}

/** Follows the pointer until it is released, and calls `move` with its distance from the start. */
function drag(start: PointerEvent, move: (dx: number, dy: number) => void): void {
  const done = new AbortController();
  const options = { signal: done.signal, capture: true };
  let hasMoved = false;
  const follow = ({ clientX, clientY }: PointerEvent): void => {
    const [dx, dy] = [clientX - start.clientX, clientY - start.clientY];
    hasMoved ||= Math.hypot(dx, dy) > 3;
    if (hasMoved) move(dx, dy);
  };
  addEventListener('pointermove', follow, options);
  // the click at the end of a drag selects nothing
  addEventListener('click', (event) => hasMoved && event.stopPropagation(), options);
  for (const end of ['pointerup', 'pointercancel'])
    addEventListener(end, () => setTimeout(() => done.abort()), options);
}

export function useCamera({ width, height }: Drawing): Camera {
  const frame = useRef<SVGSVGElement>(null);
  const size = useSize(frame);
  // undefined as long as the map fits itself to the frame
  const [moved, setMoved] = useState<View | undefined>(undefined);
  const scale = Math.max(
    0.02,
    Math.min(1.2, (size.x - 2 * MARGIN) / width, (size.y - FOOT - 2 * MARGIN) / height),
  );
  const view = moved ?? { scale, x: (size.x - width * scale) / 2, y: (size.y - FOOT - height * scale) / 2 };
  const pan = (dx: number, dy: number): void => setMoved({ ...view, x: view.x + dx, y: view.y + dy });
  const zoom = (factor: number, { x, y } = { x: size.x / 2, y: size.y / 2 }): void => {
    const by = Math.min(3, Math.max(scale / 2, view.scale * factor)) / view.scale;
    setMoved({ scale: view.scale * by, x: x - (x - view.x) * by, y: y - (y - view.y) * by });
  };
  const fit = (): void => setMoved(undefined);
  const reveal = (point: Point): void => {
    const [x, y] = [view.x + point.x * view.scale, view.y + point.y * view.scale];
    if (x < 0 || y < 0 || x > size.x || y > size.y) pan(size.x / 2 - x, size.y / 2 - y);
  };
  const handlers: Camera['handlers'] = {
    onWheel: (event) => {
      event.preventDefault();
      const { left, top } = frame.current!.getBoundingClientRect();
      zoom(Math.exp(-event.deltaY / 500), { x: event.clientX - left, y: event.clientY - top });
    },
    onPointerDown: (event) => {
      if (event.button === 0) drag(event, pan);
    },
    onKeyDown: (event) => {
      const [step, factor] = [PAN[event.key], ZOOM[event.key]];
      if (event.ctrlKey || event.metaKey || event.altKey) return;
      if (step !== undefined) pan(...step);
      else if (factor !== undefined) zoom(factor);
      else if (event.key === '0') fit();
      else return;
      event.preventDefault();
    },
  };
  return { frame, view, zoom, fit, reveal, handlers };
}
