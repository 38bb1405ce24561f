/** What the label and the width of a line on the map show. */
import type { Edge } from './edge.ts';
import { bytesText, rateText } from './flow-text.ts';
import { countEvents, sumTotals } from './totals.ts';

/** The default is connections or requests per second. */
export const MEASURES = [
  ['', 'activity'],
  ['throughput', 'bytes a second'],
  ['bytes', 'total bytes'],
];

export interface Reading {
  /** For the label. */
  text: string;
  /** Both directions together, for a small label. Only if the label shows bytes, which take the place of the port. */
  sum?: string;
  /** With the bytes, for the tooltip. */
  details: string;
  /** From 0, and 1 more for ten times as much. */
  weight: number;
  isIdle: boolean;
  trouble: string | undefined;
}

const bothWays = (sent: number, received: number, per = ''): string =>
  `↑${bytesText(sent)}${per} ↓${bytesText(received)}${per}`;

/** `seconds` is the time that the recent totals cover. */
export function measureEdges(edges: readonly Edge[], seconds: number, measure: string): Reading {
  const totals = sumTotals(edges.map(({ summary }) => summary.totals));
  const recent = sumTotals(edges.map(({ summary }) => summary.recent));
  const [rate, sent, received] = [countEvents(recent), recent.sentBytes, recent.receivedBytes].map(
    (value) => value / seconds,
  ) as [number, number, number];
  const [flow, bytes] = [sent + received, totals.sentBytes + totals.receivedBytes];
  const [inAll, perSecond] = [
    bothWays(totals.sentBytes, totals.receivedBytes),
    bothWays(sent, received, '/s'),
  ];
  const common = {
    details: [flow > 0 && perSecond, bytes > 0 && `${inAll} in all`].filter(Boolean).join(', '),
    isIdle: rate + flow === 0 && edges.every(({ isOpen, hasTotals }) => hasTotals && !isOpen),
    trouble: edges.map(({ summary }) => summary.trouble).find(Boolean),
  };
  if (measure === 'bytes' && bytes > 0)
    return { ...common, text: inAll, sum: bytesText(bytes), weight: Math.log10(1 + bytes / 1e5) };
  const weight = Math.log10(1 + (measure === '' ? rate : flow / 1e3));
  if (measure === 'throughput' && flow > 0)
    return { ...common, text: perSecond, sum: `${bytesText(flow)}/s`, weight };
  return { ...common, text: activityText(edges, rate, flow), weight };
}

function activityText(edges: readonly Edge[], rate: number, bytesPerSecond: number): string {
  if (rate > 0) return rateText(rate);
  if (bytesPerSecond > 0) return `${bytesText(bytesPerSecond)}/s`;
  if (edges.some(({ isOpen }) => isOpen)) return 'open';
  return edges.some(({ hasTotals }) => hasTotals) ? 'idle' : 'seen';
}
