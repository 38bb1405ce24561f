/**
 * Finds the entries of `weir.egress-deny` that have a DNS name of a container, and so do less than they seem to.
 *
 * A name is denied only where it is visible: in the lookup, the SNI and the header Host. If gitea has the network alias
 * git.example, the entry `git.example:22` refuses the lookup of that name, but port 22 of gitea stays open under its other
 * names and at its address. Only `gitea:22` closes it. An entry for ports of the web, or with a request, is not concerned:
 * the proxy sees its name in each connection.
 */
import { FIRST_ENDPOINT_IDENTITY, NAME_LABEL } from '../../base/identity/index.ts';
import { labelValues } from '../advice/peers.ts';
import { compileRule } from '../resolve/compile.ts';
import type { CompiledItem } from '../resolve/compiled-policy.ts';
import { selectsName } from '../resolve/dns-name.ts';
import { entryCovers, PEER_ANY } from '../resolve/entry.ts';
import { itemPortSets } from '../resolve/item-ports.ts';
import { denyRules, mayLeadInside, type NameDenial } from './egress-deny.ts';
import { ENTITIES, parseItem, SERVICE_LABELS } from './peer-text.ts';

/** The number of containers that a hint names. Further ones are only counted. */
const MAX_NAMED = 10;

export interface NamedContainer {
  name: string;
  /** The labels of its identity. */
  labels: readonly string[];
  /** The names by which the client can reach it, in lower case. */
  dnsNames: readonly string[];
}

export interface WeakDenial {
  problem: string;
  /** Has the entries that close the containers. */
  hint: string;
}

/**
 * Returns a finding for each such entry in the label's value. `stack` is the client's Swarm stack. `listContainers` is
 * called only if an entry could have a container's name.
 */
export function weakDenials(
  text: string,
  stack: string | undefined,
  listContainers: () => readonly NamedContainer[],
): WeakDenial[] {
  const rules = denyRules(text, stack);
  const denials = rules
    .flatMap((rule) => (mayLeadInside(rule) && rule.denies) || [])
    .filter(({ isWhole, needsAddress }) => isWhole || needsAddress);
  if (denials.length === 0) return [];
  const containers = listContainers();
  const items = rules.flatMap((rule, at) => compileRule(rule, at + 1).items.egress);
  // An entry for a domain has two denials.
  return [...new Set(denials.map(({ site }) => site.text))].flatMap((entry) => {
    const own = denials.filter(({ site }) => site.text === entry);
    const named = containers.filter(({ dnsNames }) =>
      own.some(({ site }) => dnsNames.some((name) => selectsName(site.name, name))),
    );
    const open = named.filter((each) => isReplaced(own[0]!) || !isClosed(each, own[0]!, items));
    return open.length === 0 ? [] : describe(own[0]!, open);
  });
}

/** Whether an entry is for a port of one name. It has no other use, and would keep the name from resolving. */
function isReplaced({ site, isWhole }: NameDenial): boolean {
  return !isWhole && !/^\.|\*/.test(site.text);
}

/**
 * Whether other entries deny the container on the ports of a denial. For a whole name, any port of that very container is
 * enough: it may be a reverse proxy whose other sites are allowed.
 */
function isClosed(
  { name, labels }: NamedContainer,
  { site, isWhole }: NameDenial,
  items: readonly CompiledItem[],
): boolean {
  // Rules select by labels, so any number of a container will do.
  const peer = { id: FIRST_ENDPOINT_IDENTITY, labels: [...labels, `${NAME_LABEL}=${name}`] };
  const naming = items.filter(({ peers }) => peers.selectors.some((selector) => selector.matches(peer)));
  const forAll = items.filter(({ peers }) => peers.allEndpoints || peers.ids.includes(PEER_ANY));
  const denied = [...naming, ...forAll].flatMap(({ ports }) => ports);
  if (isWhole) return naming.length > 0 || denied.some(({ protocol }) => protocol === 0);
  const wanted = itemPortSets(parseItem(withPeer(site.text, 'all')));
  return wanted.every((set) => denied.some((each) => entryCovers(each, set)));
}

function describe(denial: NameDenial, open: readonly NamedContainer[]): WeakDenial {
  const { site, isWhole } = denial;
  const entries = [...new Set(open.map((each) => withPeer(site.text, peerText(each))))];
  const more = entries.length > MAX_NAMED ? ` and ${entries.length - MAX_NAMED} more` : '';
  const list = entries.slice(0, MAX_NAMED).join(', ') + more;
  const orPorts = isWhole ? `, or only some ports as in ${entries[0]}:22` : '';
  return {
    problem: `${JSON.stringify(site.text)} is a name of the container ${open[0]!.name}, which stays open at its address`,
    hint: isReplaced(denial) ? `write ${list} instead` : `add ${list}${orPorts}`,
  };
}

/** Returns an entry for a DNS name with another peer in its place. */
function withPeer(entry: string, peer: string): string {
  return entry.replace(/^[^:/]+/, () => peer);
}

/** Returns how an entry names a container. The name of its service lasts longer than its own. */
function peerText({ name, labels }: NamedContainer): string {
  const [service] = SERVICE_LABELS.flatMap((key) => labelValues(labels, key));
  const isPlain = (text: string): boolean =>
    /^[a-z][-\w]*$/i.test(text) && !ENTITIES.some((entity) => entity === text);
  return [service ?? name, name].find(isPlain) ?? `${NAME_LABEL}=${name}`;
}
