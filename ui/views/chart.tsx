/** Draws a container's traffic over time: a bar for each step, with a mark above those that had denials. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { api } from '../../base/core/index.ts';
import { bytesText, counted, momentText } from '../model/flow-text.ts';
import { durationText } from '../model/times.ts';

/** The height of the drawing and of the marks, in its own units. A step is one unit wide. */
const [HEIGHT, MARK] = [100, 5];

type Counts = Omit<api.ActivityPoint, 'start'>;

const bytesOf = ({ sentBytes, receivedBytes }: Counts): number => sentBytes + receivedBytes;
const timeText = ({ start }: api.ActivityPoint): string =>
  momentText(Date.parse(start), Date.now()).slice(0, -3);

function sum(points: readonly Counts[]): Counts {
  const total = (name: keyof Counts): number => points.reduce((all, point) => all + point[name], 0);
  return {
    sentBytes: total('sentBytes'),
    receivedBytes: total('receivedBytes'),
    connections: total('connections'),
    denials: total('denials'),
  };
}

function Bar({ point, at, most }: { point: api.ActivityPoint; at: number; most: number }): JSX.Element {
  // Any traffic gets a visible bar.
  const scale = (bytes: number): number =>
    bytes === 0 ? 0 : Math.max(1, (bytes / most) * (HEIGHT - 3 * MARK));
  const [received, sent] = [scale(point.receivedBytes), scale(point.sentBytes)];
  const column = { x: at + 0.1, width: 0.8 };
  return (
    <>
      <rect class="received" {...column} y={HEIGHT - received} height={received} />
      <rect class="sent" {...column} y={HEIGHT - received - sent} height={sent} />
      {point.denials > 0 && <rect class="denials" {...column} y={0} height={MARK} />}
    </>
  );
}

export function Chart({ activity: { points, stepSeconds } }: { activity: api.Activity }): JSX.Element {
  const [chosen, setChosen] = useState<number>();
  const point = chosen === undefined ? undefined : points[chosen];
  const counts = point ?? sum(points);
  const most = Math.max(0, ...points.map(bytesOf));
  const choose = ({ currentTarget, clientX }: PointerEvent): void => {
    const { left, width } = (currentTarget as Element).getBoundingClientRect();
    setChosen(Math.floor(((clientX - left) / width) * points.length));
  };
  const peak = `up to ${bytesText(most)} in ${durationText(stepSeconds)}`;
  return (
    <figure class="chart">
      <figcaption>
        <span class="sent">{bytesText(counts.sentBytes)} sent</span>
        <span class="received">{bytesText(counts.receivedBytes)} received</span>
        <span class="denials">{counted(Math.round(counts.denials), 'denial')}</span>
        <span>{counted(Math.round(counts.connections), 'connection')}</span>
      </figcaption>
      <svg
        viewBox={`0 0 ${points.length} ${HEIGHT}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`Traffic over time, ${peak}`}
        onPointerMove={choose}
        onPointerDown={choose}
        onPointerLeave={() => setChosen(undefined)}
      >
        {point && <rect class="chosen" x={chosen} width={1} y={0} height={HEIGHT} />}
        {points.map((each, at) => (
          <Bar point={each} at={at} most={most} />
        ))}
      </svg>
      <div class="axis muted">
        <span>{points[0] && timeText(points[0])}</span>
        <span>{point ? `from ${timeText(point)}` : peak}</span>
        <span>now</span>
      </div>
    </figure>
  );
}
