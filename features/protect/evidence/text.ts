/** Puts the evidence of an entry into the words that the review, the page, the log and notifications share. */
import type { api } from '../../../base/core/index.ts';
// past the index: see review/sighting.ts
import { askedName, isDnsName } from '../../../policy/advice/allowance.ts';
import { timeText } from '../protection.ts';
import type { OpenEntry } from '../review/open-entries.ts';
import { hasOtherName, LOOKUP, OTHERS } from '../review/sighting.ts';
import type { Evidence } from './evidence.ts';
import { isFresh } from './habits.ts';

const URGENCIES: Record<NonNullable<Evidence['urgency']>, string> = {
  listed: 'a block list has the server',
  metadata: "it is the cloud's metadata service",
  scan: 'it scans its neighbours',
  program: 'a new program in an unchanged image',
};
/** What the first sentence does not show. */
const WARNINGS = {
  listed: 'A block list has that server.',
  metadata: "That is the cloud's metadata service, which has the host's credentials.",
  scan: 'It has tried several neighbours or ports within a minute.',
  program: '',
};
const UNITS = { day: 86_400_000, hour: 3_600_000, minute: 60_000 };

function ageText(ms: number): string {
  const [unit, size] = Object.entries(UNITS).find(([, each]) => ms >= 2 * each) ?? ['minute', UNITS.minute];
  const count = Math.max(1, Math.floor(ms / size));
  return `${count} ${unit}${count === 1 ? '' : 's'}`;
}

/** The server of such an entry may be allowed, so the name that the client has sent matters most. */
function otherNameText(flow: api.Flow | undefined): string {
  if (flow === undefined || !hasOtherName(flow)) return '';
  const name = askedName(flow) ?? '';
  return `${isDnsName(name) ? `the name ${name}` : 'another name or none'} at the address of `;
}

function actionText({ kind, flow, server, port, isFolded }: OpenEntry): string {
  const hasPassed = kind === 'new' || kind === 'trial';
  if (port === LOOKUP) return `${hasPassed ? 'looked up' : 'tried to look up'} ${server}`;
  const verb = hasPassed ? 'contacted' : 'tried';
  if (isFolded) return `${verb} further servers${server === OTHERS ? '' : ' on the internet'}`;
  return `${verb} ${otherNameText(flow)}${server}${/^\d/.test(port) ? `:${port.replace(/\/tcp$/, '')}` : port && ` (${port})`}`;
}

function programText({ program, parent, isNewProgram }: Evidence): string {
  if (program === undefined) return 'it';
  const name = `\`${program}\`${parent === undefined ? '' : ` (started by \`${parent}\`)`}`;
  return isNewProgram ? `a new program, ${name},` : name;
}

function sentences(entry: OpenEntry, evidence: Evidence, now: number): string[] {
  const { image, isNewProgram, alsoUsedBy, urgency } = evidence;
  const isUpdated = image !== undefined && isFresh(image, evidence.at);
  const update = isUpdated ? `since its image changed ${ageText(now - image.since)} ago, ` : '';
  const age = image && evidence.at - image.since >= UNITS.minute && ageText(evidence.at - image.since);
  return [
    `${entry.client}: ${update}${programText(evidence)} ${isUpdated ? 'also ' : ''}${actionText(entry)}.`,
    urgency ? WARNINGS[urgency] : '',
    isNewProgram === false ? 'That program has used the network before.' : '',
    // weir knows only since when it has seen the first image.
    age && !isUpdated ? `The image has not changed for ${image.isChanged ? '' : 'at least '}${age}.` : '',
    alsoUsedBy ? `That server is also used by ${alsoUsedBy.join(', ')}.` : '',
  ].filter(Boolean);
}

export function evidenceView(entry: OpenEntry, now: number): api.ReviewEvidence | undefined {
  if (entry.evidence === undefined) return undefined;
  const { at: _at, image, urgency, ...facts } = entry.evidence;
  return {
    text: sentences(entry, entry.evidence, now).join(' '),
    ...facts,
    ...(urgency && { urgency: URGENCIES[urgency] }),
    ...(image && { imageSince: timeText(image.since), isImageChanged: image.isChanged === true }),
  };
}

/** Returns the line for a notification and for the log. */
export function entryText(entry: OpenEntry, now: number): string {
  return evidenceView(entry, now)?.text ?? `${entry.client} -> ${entry.server} ${entry.port}`.trim();
}
