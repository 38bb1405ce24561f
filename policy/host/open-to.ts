/**
 * Summarizes who can reach a port of the host, so that `weir firewall` can show the effect of the firewall's rules for
 * each port. The result lists peers such as `10.0.0.0/8`, `@office` (a named set of addresses), `remote-node` (the
 * other hosts of the cluster) or `container web`, and the denied exceptions among them.
 *
 * Other machines are judged by the firewall's compiled entries, of which the first match decides (host-policy.ts). The
 * host's own containers are not in these entries, so they are read from the rules.
 */
import { cidrContains, cidrsOverlap, type Family, parseCidr } from '../../base/core/index.ts';
import { NAME_LABEL } from '../../base/identity/index.ts';
import { PROJECT_LABEL, SERVICE_LABELS } from '../declared/peer-text.ts';
import { selectorText } from '../report/selector-text.ts';
import { EVERY_PORT, itemPortSets } from '../resolve/item-ports.ts';
import type { CidrRange, IngressItem, LabelSelector } from '../rule.ts';
import type { HostClient, HostEntry, HostPolicy } from './host-policy.ts';
import { coversPort, type HostPorts, toPortRanges } from './open-ports.ts';

export interface Openness {
  /** The peers that can reach the port; empty if it is closed. */
  openTo: string[];
  /** The peers within `openTo` that are denied nevertheless. */
  except: string[];
}

export interface PortQuery {
  protocol: number;
  port: number;
  /** The families of the port's addresses. */
  families: readonly Family[];
  /** Whether the host's rules also apply to its own containers. They do not for ports that weir publishes. */
  hasContainers: boolean;
}

type Range = Required<CidrRange>;

/** Returns a function that describes to whom a port is open in the mode `enforce`. */
export function opennessCheck(policy: HostPolicy): (query: PortQuery) => Openness {
  const rules = policy.rules.map(({ rule }) => rule);
  const allowed = rules.flatMap(({ ingress = [] }) => ingress.flatMap(containerPeers));
  const denied = rules.flatMap(({ ingressDeny = [] }) => ingressDeny.flatMap(containerPeers));
  return (query) => {
    const applies = ({ ports }: { ports: readonly HostPorts[] }): boolean =>
      ports.some((each) => coversPort(each, query.protocol, query.port));
    const { openTo, except } = fromOutside(
      policy.entries.filter(applies),
      policy.otherwise.allowed,
      query.families,
    );
    const peersOf = (items: typeof allowed): string[] =>
      query.hasContainers ? items.filter(applies).flatMap(({ peers }) => peers) : [];
    const containers = openTo.includes('all') ? [] : peersOf(allowed);
    const deniedContainers = openTo.includes('all') || containers.length > 0 ? peersOf(denied) : [];
    // The entity `cluster` includes the other hosts, so `remote-node` is not listed beside it.
    const nodes = (peer: string): boolean => peer !== 'remote-node' || !containers.includes('cluster');
    return {
      openTo: [...new Set([...openTo.filter(nodes), ...containers])],
      except: [...new Set([...except, ...deniedContainers])],
    };
  };
}

/**
 * Sorts the entries into a verdict for each kind of client, and the address ranges that are allowed or denied before the
 * verdict for `world`. The first match decides, so an entry for all addresses hides later ones. Sets are left out.
 */
function readEntries(
  entries: readonly HostEntry[],
  families: readonly Family[],
): { verdicts: Map<HostClient, boolean>; allowed: Range[]; denied: Range[] } {
  const verdicts = new Map<HostClient, boolean>();
  const [allowed, denied]: [Range[], Range[]] = [[], []];
  for (const { verdict, clients, ranges } of entries.filter(({ sets }) => sets === undefined)) {
    if (ranges === undefined) {
      for (const client of clients) if (!verdicts.has(client)) verdicts.set(client, verdict.allowed);
    } else if (!verdicts.has('world'))
      (verdict.allowed ? allowed : denied).push(
        ...ranges.filter(({ cidr }) => families.includes(parseCidr(cidr).family)),
      );
  }
  return { verdicts, allowed, denied };
}

/** Describes which other machines reach the port. `isOpen` is the verdict if no entry matches. */
function fromOutside(entries: readonly HostEntry[], isOpen: boolean, families: readonly Family[]): Openness {
  const { verdicts, allowed, denied } = readEntries(entries, families);
  const [world, nodes] = [verdicts.get('world') ?? isOpen, verdicts.get('remote-node') ?? isOpen];
  if (world) return { openTo: [nodes ? 'all' : 'world'], except: denied.map(rangeText) };
  const open = allowed.filter((range) => !denied.some((deny) => hides(deny, range)));
  const sets = verdicts.has('world')
    ? []
    : entries.flatMap((entry) => entry.sets ?? []).map((name) => `@${name}`);
  const deniedWithin = denied.filter(
    (deny) => sets.length > 0 || open.some(({ cidr }) => cidrsOverlap(parseCidr(cidr), parseCidr(deny.cidr))),
  );
  return {
    openTo: [...open.map(({ cidr }) => cidr), ...sets, ...(nodes ? ['remote-node'] : [])],
    except: [...open.flatMap(({ except }) => except), ...deniedWithin.map(rangeText)],
  };
}

/** Whether a denied range covers all of an allowed one. */
function hides(deny: Range, { cidr }: Range): boolean {
  const inner = parseCidr(cidr);
  return (
    cidrContains(parseCidr(deny.cidr), inner) &&
    !deny.except.some((hole) => cidrsOverlap(parseCidr(hole), inner))
  );
}

function rangeText({ cidr, except }: Range): string {
  return except.length === 0 ? cidr : `${cidr} without ${except.join(' and ')}`;
}

function containerPeers(item: IngressItem): { peers: string[]; ports: HostPorts[] }[] {
  const { fromEndpoints = [], fromEntities = [] } = item;
  const peers = [...fromEndpoints.map(peerText), ...fromEntities.filter((entity) => entity === 'cluster')];
  const ports = itemPortSets(item);
  return peers.length === 0 ? [] : [{ peers, ports: toPortRanges(ports.length > 0 ? ports : [EVERY_PORT]) }];
}

function peerText(selector: LabelSelector): string {
  const { [PROJECT_LABEL]: project, ...others } = selector.matchLabels ?? {};
  const [[key, name] = ['', ''], ...more] = Object.entries(others);
  const isName = [...SERVICE_LABELS, NAME_LABEL].includes(key);
  if (!isName || more.length > 0 || selector.matchExpressions !== undefined)
    return `containers (${selectorText(selector)})`;
  return `container ${name}${project === undefined ? '' : `@${project}`}`;
}
