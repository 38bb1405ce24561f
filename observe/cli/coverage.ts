/**
 * Tells the user of `weir top` and `weir policy suggest` whether the result is based on all the requested time. Both
 * commands read the traffic history. A host may have started later, have deleted older data, have gaps, or not answer.
 * Without these lines, such an incomplete result would look complete.
 *
 * Hosts with the same cause share a line, such as "the observations of host a cover only the last …: the history begins
 * then".
 */
import { type Client, durationText, printable } from '../../base/command/index.ts';
import type { api } from '../../base/core/index.ts';

/** A line lists at most this many hosts and gaps. */
const NAMED_HOSTS = 3;
const LISTED_GAPS = 3;

/**
 * The reasons why a host's history begins later than requested. The reason `asked` is not listed: it means that the
 * history covers the whole requested time.
 */
const LIMITS: Record<string, string> = {
  started: 'the history begins then',
  expired: 'older ones are not kept (history-days)',
  evicted: 'there was no room for older ones (history-size)',
  overload: 'events were missed under load',
};
/** The reasons for a gap within the history. */
const GAPS: Record<string, string> = {
  stopped: 'the agent was stopped or restarted',
  overload: 'events were missed under load',
  lost: 'a file is damaged or could not be written',
};

function byReason<T extends { reason: string }>(items: readonly T[]): [string, T[]][] {
  const reasons = new Set(items.map(({ reason }) => reason));
  return [...reasons].map((reason) => [reason, items.filter((item) => item.reason === reason)]);
}

/** Returns `host a` or `hosts a, b, c and 7 more`, and the form of a verb that fits it. */
function hostsText(items: readonly { node: string }[], [one, many] = ['', '']): string {
  const names = [...new Set(items.map(({ node }) => node))];
  if (names.length === 1) return `host ${names[0]} ${one}`.trimEnd();
  const more = names.length > NAMED_HOSTS ? ` and ${names.length - NAMED_HOSTS} more` : '';
  return `hosts ${names.slice(0, NAMED_HOSTS).join(', ')}${more} ${many}`.trimEnd();
}

const listSeconds = (items: readonly { seconds?: number }[]): number[] =>
  items.map(({ seconds = 0 }) => seconds);

/** Returns the lines on how far back the hosts reach. `wanted` is in seconds; `isAll` means that no host is left out. */
function timeLines(hosts: readonly api.ObservedTime[], wanted: number, isAll: boolean): string[] {
  const isShort = ({ seconds = 0, reason }: api.ObservedTime): boolean =>
    seconds < wanted && reason !== 'asked';
  const [short, full] = [hosts.filter(isShort), hosts.filter((host) => !isShort(host))];
  const lines = byReason(short).map(([reason, group]) => {
    const ends = [Math.min(...listSeconds(group)), Math.max(...listSeconds(group))].map(durationText);
    const time = `${[...new Set(ends)].join(' to ')} of ${durationText(wanted)}`;
    return `the observations of ${hostsText(group)} cover only the last ${time}: ${LIMITS[reason] ?? reason}`;
  });
  if (full.length === 0) return lines;
  const all = full.length > 1 ? ` of all ${full.length} hosts` : '';
  const whose = isAll && short.length === 0 ? all : ` of ${hostsText(full)}`;
  return [
    `the observations${whose} cover the last ${durationText(Math.min(...listSeconds(full)))}`,
    ...lines,
  ];
}

function gapsText(gaps: readonly api.Gap[]): string {
  const texts = gaps
    .toSorted((a, b) => b.secondsAgo - a.secondsAgo)
    .map(({ seconds, secondsAgo }) => `${durationText(seconds || 1)} from ${durationText(secondsAgo)} ago`);
  if (gaps.length <= LISTED_GAPS) return `${gaps.length === 1 ? 'a gap' : 'gaps'} of ${texts.join(', ')}`;
  const longest = gaps.reduce((most, { seconds }) => Math.max(most, seconds), 1);
  return `${gaps.length} gaps of up to ${durationText(longest)}, the latest of ${texts.at(-1)}`;
}

function gapLines(hosts: readonly api.ObservedTime[]): string[] {
  const all = hosts.flatMap(({ node, gaps = [] }) => gaps.map((gap) => ({ node, ...gap })));
  return byReason(all).map(
    ([reason, gaps]) => `${hostsText(gaps, ['has', 'have'])} ${gapsText(gaps)}: ${GAPS[reason] ?? reason}`,
  );
}

function missingLines(hosts: readonly api.UnavailableHost[]): string[] {
  if (hosts.length === 0) return [];
  const reasons = [...new Set(hosts.map(({ reason }) => reason))];
  const why = reasons.slice(0, 2).join('; ') + (reasons.length > 2 ? '; …' : '');
  return [`the observations of ${hostsText(hosts)} are missing: ${why}`];
}

/** Returns printable lines: one if all hosts cover the `wanted` seconds, and at most ten. */
export function coverageLines({ hosts, unavailable }: Omit<api.History, 'edges'>, wanted: number): string[] {
  const lines = [
    ...timeLines(hosts, wanted, unavailable.length === 0),
    ...gapLines(hosts),
    ...missingLines(unavailable),
  ];
  return lines.map(printable);
}

/** Limits a host's covered time and its gaps to the last `wanted` seconds. */
function cutTo(wanted: number, host: api.ObservedTime): api.ObservedTime {
  const gaps = (host.gaps ?? [])
    .filter(({ secondsAgo, seconds }) => secondsAgo - seconds < wanted)
    .map((gap) => ({
      ...gap,
      secondsAgo: Math.min(gap.secondsAgo, wanted),
      seconds: gap.seconds - Math.max(0, gap.secondsAgo - wanted),
    }));
  return { ...host, seconds: Math.min(host.seconds ?? 0, wanted), gaps };
}

/** Returns the lines for a suggestion from the last `wanted` seconds, of all hosts or of `only` one. */
export async function suggestionCoverage(client: Client, wanted: number, only?: string): Promise<string[]> {
  const all = await client.call('getSuggestionCoverage');
  const hosts = all.filter(({ node }) => node === (only ?? node));
  return coverageLines({ hosts: hosts.map((host) => cutTo(wanted, host)), unavailable: [] }, wanted);
}
