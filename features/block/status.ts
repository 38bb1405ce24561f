/**
 * Builds the line `block` of `weir status`, about the lists of source addresses that the host drops (`weir block`). It
 * has the number of entries and lists, and what is wrong with them. It is a failure if a list is unreadable or not in
 * force. It is a warning if, for example, a change is not saved or not confirmed yet, the lists are nearly full, or an
 * "exemption" (`weir block exempt`, a range that no list blocks) is so wide that it disables them.
 */
import { type api, describeError } from '../../base/core/index.ts';
import { EXEMPT } from '../names/index.ts';
import { bootSeconds } from './boot-time.ts';
import type { DomainLists } from './domains/domain-lists.ts';
import type { Dropper } from './dropper/dropper.ts';
import { Entries, MAX_ENTRIES } from './entries.ts';
import { publicPart } from './exemptions.ts';
import type { ListStore } from './list-store.ts';
import { isIpv4, prefixText } from './prefix.ts';
import { type StoredLists, unsavedWarning } from './stored-lists.ts';

/** The status warns when the lists have reached this fraction of a limit. */
const NEARLY_FULL = 0.9;
const SHOWN_WARNINGS = 3;
/** The shortest prefix length that a single organization is likely to own, by family. */
const WIDEST_NETWORK = { 4: 8, 6: 16 } as const;

interface Sources {
  store: ListStore;
  stored: StoredLists;
  dropper: Dropper;
}

/** Returns undefined if the host does not use block lists. */
export function blockStatus(sources: Sources): api.Component | undefined {
  const { store, stored, dropper } = sources;
  const lists = [...store.lists()];
  const failures = [
    ...unreadableLines(stored.unreadable),
    ...(store.failure === undefined ? [] : [`not in force: ${describeError(store.failure)}`]),
  ];
  if (failures.length > 0) return { state: 'failure', message: failures.join('; ') };
  const { xdp, devices } = dropper;
  if (lists.length + stored.former.size + stored.unsaved.size === 0 && xdp === undefined) return undefined;
  const faults = dropper.faults();
  if (faults.length > 0) return { state: 'failure', message: faults.join('; ') };
  const sum = lists.reduce((total, [, { entries }]) => total + entries.size, 0);
  const sizes = `${counted(sum, 'entry', 'entries')} in ${counted(lists.length, 'list', 'lists')}`;
  const [warnings, driver] = [findWarnings(sources), describeXdp(xdp ?? [])];
  return {
    state: warnings.length > 0 || driver.isUnused ? 'warning' : 'ok',
    message: [sizes, ...warnings, ...driver.lines].join('; '),
    details: {
      devices: devices.join(', '),
      ...Object.fromEntries(lists.map(([name, { entries }]) => [`list ${name}`, entries.size])),
    },
  };
}

/** Adds the blocked domains to the status of the addresses. */
export function withDomainStatus(
  status: api.Component | undefined,
  domains: DomainLists,
): api.Component | undefined {
  const [lists, failures] = [[...domains.lists().values()], unreadableLines(domains.unreadable)];
  if (lists.length + failures.length === 0) return status;
  const sum = lists.reduce((total, { size }) => total + size, 0);
  const sizes = `${counted(sum, 'domain', 'domains')} in ${counted(lists.length, 'list', 'lists')}`;
  return {
    ...status,
    state: failures.length > 0 ? 'failure' : (status?.state ?? 'ok'),
    message: [...failures, status?.message, sum > 0 && sizes].filter(Boolean).join('; '),
  };
}

/** Adds warnings to a status. Many hosts can have the same problem, so only the first few are shown. */
export function withWarnings(
  status: api.Component | undefined,
  warnings: readonly string[],
): api.Component | undefined {
  if (warnings.length === 0) return status;
  const rest = warnings.length > SHOWN_WARNINGS && `and ${warnings.length - SHOWN_WARNINGS} more`;
  return {
    ...status,
    state: status?.state === 'failure' ? 'failure' : 'warning',
    message: [status?.message, ...warnings.slice(0, SHOWN_WARNINGS), rest].filter(Boolean).join('; '),
  };
}

function unreadableLines(reasons: ReadonlyMap<string, string>): string[] {
  const remedy = (name: string): string =>
    name === EXEMPT ? 'add the exemptions again' : `import or delete the list ${name}`;
  return Array.from(reasons, ([name, reason]) => `${reason}; ${remedy(name)}`);
}

/**
 * Returns a line for each exemption that is wider than any one owner's network, and one if the exemptions are not
 * saved.
 */
export function exemptionWarnings(stored: StoredLists): string[] {
  const wide = [...stored.get(EXEMPT).entries].flatMap(([prefix]) => {
    const family = isIpv4(prefix) ? 4 : 6;
    const text = prefixText(prefix);
    const length = Number(text.split('/')[1] ?? Infinity);
    if (length >= WIDEST_NETWORK[family] || publicPart(Entries.of([prefix])).size === 0) return [];
    const part = length === 0 ? 'all' : 'a large part';
    return `the exemption ${text} covers ${part} of IPv${family}, so no list or ban blocks anybody there: run \`weir block exempt delete ${text}\``;
  });
  const reason = stored.unsaved.get(EXEMPT);
  return reason === undefined ? wide : [...wide, unsavedWarning(EXEMPT, reason)];
}

function findWarnings({ store, stored }: Sources): string[] {
  return [
    ...exemptionWarnings(stored),
    ...[...stored.unsaved].flatMap(([name, reason]) => (name === EXEMPT ? [] : unsavedWarning(name, reason))),
    ...(store.unsaved === undefined ? [] : [`the next boot would use former exemptions: ${store.unsaved}`]),
    ...Object.entries(store.usage)
      .filter(([, count]) => count >= NEARLY_FULL * MAX_ENTRIES)
      .map(
        ([kind, count]) =>
          `nearly full: ${count} of ${MAX_ENTRIES} ${kind}, and bans beyond that are refused`,
      ),
    ...[...stored.former].map(
      ([name, { returnsAt = 0 }]) =>
        `list ${name} is rolled back in ${Math.max(0, Math.ceil(returnsAt - bootSeconds()))} s unless you run \`weir policy confirm\``,
    ),
  ];
}

/** Returns the status lines on XDP. `isUnused` means that XDP is on, but every device has refused the program. */
function describeXdp(xdp: NonNullable<Dropper['xdp']>): { lines: string[]; isUnused: boolean } {
  const native = xdp.filter(({ refusal }) => refusal === undefined).map(({ device }) => device);
  const refusals = xdp.flatMap(({ device, refusal }) =>
    refusal ? `tc instead of XDP on ${device}: ${refusal}` : [],
  );
  return {
    lines: [...(native.length > 0 ? [`XDP on ${native.join(', ')}`] : []), ...refusals],
    isUnused: native.length === 0 && refusals.length > 0,
  };
}

function counted(count: number, one: string, many: string): string {
  return `${count} ${count === 1 ? one : many}`;
}
