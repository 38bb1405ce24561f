/**
 * Answers two questions for a user who selects a flow in `weir ui`: why was it allowed or denied, and what would allow
 * it? `explainDecisions` answers the first. `adviceFor` answers the second with a changed Docker label, such as
 * `weir.egress=db:5432`, with rules to import, and with notes on other restrictions that would still deny it.
 *
 * The "subject" is the container whose policy decides: the client for egress, the server for ingress. A flow's
 * `ruleLabels` are not Docker labels: they say where the deciding rules were declared. An "audited" flow would have
 * been denied, but passed because of audit mode.
 */
// past the index: the index needs Node.js
import {
  DROP_AUTH_REQUIRED,
  DROP_HOST_POLICY_DENIED,
  DROP_HOST_POLICY_DENY,
  DROP_POLICY_DENY,
} from '../../base/core/drop-reasons.ts';
import type { api } from '../../base/core/index.ts';
import { denyingEntry, findAllowance, lacksRule } from '../../policy/advice/allowance.ts';
import {
  crossesNetworks,
  hasPodLabels,
  hostEntity,
  isContainer,
  labelValues,
  refusedLookup,
  serviceSelector,
} from '../../policy/advice/peers.ts';
import { ignoresImports, ruleHome, RUN_OPTIONS } from '../../policy/advice/rule-home.ts';
import type { Direction } from '../../policy/index.ts';
import { DNS_PORT, flowOutcome, flowPortText, hasProxyReason, requestText, ruleName } from './flow-text.ts';
import { flowParties, partyTitle } from './party.ts';
import { forShell, nameFor } from './quote.ts';

export interface Decision {
  text: string;
  /** Names of the rules. */
  rules: string[];
}

export interface Advice {
  /**
   * The container's label, extended to allow the flow. Absent if it has none, because a first label would deny
   * everything else.
   */
  label?: { key: string; value: string };
  /**
   * Rules to import. They only allow: `enableDefaultDeny` is off, so that other traffic of the container is not affected.
   */
  rules?: api.Rule[];
  /** Commands or options to copy, if neither a label nor an import applies. */
  commands?: { title: string; text: string }[];
  /** What the advice allows besides the flow. */
  alsoOpens?: string[];
  notes: string[];
}

/** Returns why a flow was denied. `side` names the policy, as in "egress of shop/web". */
function denialText(flow: api.Flow, side: string): string {
  const mode = flowOutcome(flow) === 'audited' ? ' Audit mode let it pass.' : '';
  if (flow.reasonCode === DROP_HOST_POLICY_DENY) return `A deny rule of the host firewall matches.${mode}`;
  if (flow.reasonCode === DROP_HOST_POLICY_DENIED) return `No rule of the host firewall allows it.${mode}`;
  if (flow.reasonCode === DROP_POLICY_DENY || denyingEntry(flow) !== undefined)
    return `A deny rule for the ${side} matches.${mode}`;
  if (flow.reasonCode === DROP_AUTH_REQUIRED)
    return `A rule for the ${side} requires authentication, which the peer does not have.${mode}`;
  if (hasProxyReason(flow)) return `Refused: ${flow.reason}.${mode}`;
  if (lacksRule(flow)) return `No rule for the ${side} allows it.${mode}`;
  return `Dropped: ${flow.reason}.`;
}

/** Returns the final decision on a flow, preceded by that of the client's egress policy if the flow has it. */
export function explainDecisions(flow: api.Flow): Decision[] {
  const [from, to] = flowParties(flow).map(partyTitle);
  const [egress, ingress] = [`egress of ${from}`, `ingress of ${to}`];
  const side = flow.direction === 'egress' ? egress : ingress;
  const passed = ({ rule, ruleLabels, verdict }: api.FlowDecision | api.Flow, where: string): Decision => {
    const by = rule === 0 ? 'The default isolation' : `Rule ${rule}`;
    const text = `${verdict === 'audited' ? 'Only audit mode' : by} allows the ${where}.`;
    return { text, rules: ruleLabels.map(ruleName) };
  };
  const last =
    flowOutcome(flow) === 'allowed'
      ? passed(flow, side)
      : { text: denialText(flow, side), rules: flow.ruleLabels.map(ruleName) };
  const { cluster } = flow.destination;
  if (cluster !== undefined && flowOutcome(flow) !== 'denied')
    return [
      last,
      { text: `Cluster ${cluster} decides on the ${ingress}, and has its own flows.`, rules: [] },
    ];
  return flow.egress === undefined ? [last] : [passed(flow.egress, egress), last];
}

/** Returns the value of the container's label `weir.ingress` or `weir.egress`, or else that of its image. */
function presentLabel({ labels }: api.FlowPeer, direction: Direction): string | undefined {
  return [`container:weir.${direction}`, `weir:image-${direction}`].flatMap((key) =>
    labelValues(labels, key),
  )[0];
}

/** Returns a label's value with one more entry, on one line and without `none`. */
function extended(list: string, item: string): string {
  const lines = list.split(/[\r\n]+/).map((line) => line.trim().replace(/(?<!\\),$/, ''));
  return [...lines.filter((line) => line !== '' && line !== 'none'), item].join(', ');
}

function isOutside(peer: api.FlowPeer): boolean {
  return !isContainer(peer) && hostEntity(peer) === undefined;
}

/** Returns notes on what else the user must change or check, besides adding `item`, before the flow passes. */
function notesOn(flow: api.Flow, direction: Direction, item: string | undefined): string[] {
  const networks = flow.ruleLabels.flatMap((label) => /^weir:from=network (\S+) /.exec(label)?.[1] ?? []);
  const notes = networks.map(
    (name) =>
      `The option weir.${direction} of network ${name} must allow it too${item ? `, with ${item}` : ''}. No label or rule opens a network.`,
  );
  if (flow.hint !== undefined) notes.unshift(`Check the entry ${flow.hint}.`);
  if (direction === 'ingress' && isOutside(flow.source))
    notes.push(
      `This admits ${flow.source.ip}, the client of this attempt. Use it only if you know that address.`,
    );
  if (refusedLookup(flow) !== undefined)
    notes.push('The DNS query was refused, so the port is not known. Change 443 if it is another one.');
  else if (direction === 'egress' && flow.destination.port === DNS_PORT)
    notes.push('For one site, allow its name instead of port 53, as in example.com:443.');
  else if (direction === 'egress' && flow.destination.cluster !== undefined)
    notes.push(`The policy of cluster ${flow.destination.cluster} must allow it too.`);
  else if (crossesNetworks(flow))
    notes.push('The containers share no network, so each of them needs a rule.');
  else if (direction === 'egress' && presentLabel(flow.destination, 'ingress') !== undefined)
    notes.push(`The label weir.ingress of ${partyTitle(flowParties(flow)[1])} must allow it too.`);
  return notes;
}

/**
 * Returns notes on further labels that restrict the container: its image's, and those of containers in its network
 * namespace.
 */
function restrictionNotes(subject: api.FlowPeer, direction: Direction, item: string | undefined): string[] {
  const has = (source: string): boolean =>
    labelValues(subject.labels, `weir:${source}-${direction}`).length > 0;
  const sharedNamespaceNote = `The label weir.${direction} of each container that uses its network must allow it too.`;
  return [
    ...(has('image') ? [imageNote(subject, direction, item)] : []),
    ...(has('guest') ? [sharedNamespaceNote] : []),
  ];
}

function imageNote(subject: api.FlowPeer, direction: Direction, item: string | undefined): string {
  return hasPodLabels(subject)
    ? `The pod's annotation weir.${direction} must allow it too${item ? `, with ${item}` : ''}.`
    : `The image's label weir.${direction} restricts the container until you replace it with your own.`;
}

/** Returns a readable label for a rule. It ends with a checksum, because an import replaces a rule with the same labels. */
function ruleLabel(flow: api.Flow, direction: Direction, ruleItems: object[]): string {
  const words = [...flowParties(flow).map(partyTitle), flowPortText(flow), requestText(flow), direction];
  const text = words
    .join(' ')
    .replace(/[^\w./]+/g, '-')
    .slice(0, 200);
  const bytes = new TextEncoder().encode(
    JSON.stringify([serviceSelector(ruleSubject(flow, direction)), ruleItems]),
  );
  const checksum = bytes.reduce((sum, byte) => (Math.imul(sum, 16_777_619) ^ byte) >>> 0, 2_166_136_261);
  return `allow=${text}-${checksum.toString(36)}`;
}

/** Returns why no allow rule can help, or undefined if one can. */
function findObstacle(flow: api.Flow): string | undefined {
  const { reasonCode } = flow;
  if (denyingEntry(flow) !== undefined)
    return 'The label weir.egress-deny wins over every allow. Change it, and create the container again.';
  if (reasonCode === DROP_POLICY_DENY || reasonCode === DROP_HOST_POLICY_DENY)
    return 'A deny rule wins over every label and allow rule. Change or delete it: weir policy get shows it.';
  if (reasonCode === DROP_AUTH_REQUIRED)
    return 'Only peers on the same host or on an encrypted path are authenticated. For containers of other hosts, run weir cluster encryption on. For other peers, change the rule.';
  return lacksRule(flow) ? undefined : 'Policy did not cause this drop, so no rule changes it.';
}

const ruleSubject = (flow: api.Flow, direction: Direction): api.FlowPeer =>
  direction === 'egress' ? flow.source : flow.destination;

function rulesFor(flow: api.Flow, direction: Direction): api.Rule[] {
  const subject = ruleSubject(flow, direction);
  if (ignoresImports(subject.labels)) return [];
  const [matchLabels, { ruleItems }] = [serviceSelector(subject), findAllowance(flow, direction)];
  if (matchLabels === undefined || ruleItems.length === 0 || subject.cluster !== undefined) return [];
  const rule = { labels: [ruleLabel(flow, direction, ruleItems)], endpointSelector: { matchLabels } };
  return [{ ...rule, enableDefaultDeny: { [direction]: false }, [direction]: ruleItems }];
}

/** Returns the advice for a flow that the host firewall has denied. */
function hostAdvice(flow: api.Flow): Advice {
  const { item, ruleItems, alsoOpens } = findAllowance(flow, 'ingress');
  const overview = 'The host firewall decides on this port. weir firewall status shows to whom it is open.';
  // Anyone can try a closed port, so the latest client is more likely a scanner than the one that the user has in mind.
  if (isOutside(flow.source)) {
    const entry = item?.replace(/^.*:/, 'ADDRESS:');
    const how = `To open it, add ${entry} to the list of weir firewall set, with the address or range of your own clients.`;
    return { notes: entry === undefined ? [overview] : [how, overview] };
  }
  if (ruleItems.length === 0 || flow.node === undefined) return { notes: [overview] };
  const rule = {
    labels: [ruleLabel(flow, 'ingress', ruleItems)],
    nodeSelector: { matchLabels: { 'weir:name': flow.node } },
    enableDefaultDeny: { ingress: false },
    ingress: ruleItems,
  };
  const asItem = item === undefined ? [] : [`Or add ${item} to the list of weir firewall set.`];
  return { rules: [rule], alsoOpens, notes: [...asItem, overview] };
}

/** Returns the advice for a flow that was denied or audited. */
export function adviceFor(flow: api.Flow): Advice {
  if (flow.reasonCode === DROP_HOST_POLICY_DENIED) return hostAdvice(flow);
  const obstacle = findObstacle(flow);
  if (obstacle !== undefined) return { notes: [obstacle] };
  const direction = flow.direction === 'egress' ? 'egress' : 'ingress';
  const home = ruleHome(ruleSubject(flow, direction).labels, direction, flow.ruleLabels);
  if (home === 'run') return sandboxAdvice(flow, direction);
  if (home !== 'review') return containerAdvice(flow, direction);
  return {
    commands: [{ title: 'Decide on the host', text: 'sudo weir review' }],
    notes: [
      `weir protect restricts this ${direction}. A label weir.${direction} would replace the rules that it has learned.`,
    ],
  };
}

function noAdvice(reason = 'a container is not known'): Advice {
  return { notes: [`No rule can be suggested: ${reason}.`] };
}

/** Returns the advice for a container of `weir run`, which refuses labels with rules, and which no import widens. */
function sandboxAdvice(flow: api.Flow, direction: Direction): Advice {
  const { item, reason, alsoOpens } = findAllowance(flow, direction);
  if (item === undefined) return noAdvice(reason);
  const { containerName } = ruleSubject(flow, direction);
  const commands = [
    { title: 'Add this option to weir run', text: `${RUN_OPTIONS[direction]} ${forShell(item)}` },
  ];
  if (direction === 'egress' && containerName !== undefined)
    commands.push({
      title: 'Or, while it runs, on its host',
      text: `weir allow ${nameFor(forShell, containerName)} ${forShell(item)}`,
    });
  return { commands, alsoOpens, notes: notesOn(flow, direction, item) };
}

function containerAdvice(flow: api.Flow, direction: Direction): Advice {
  // a denied request shows that its connection is allowed
  const needsBoth = crossesNetworks(flow) && flow.request === undefined;
  const sides: Direction[] = needsBoth ? ['egress', 'ingress'] : [direction];
  const rules = sides.flatMap((each) => rulesFor(flow, each));
  const subject = ruleSubject(flow, direction);
  const [present, { item, reason }] = [presentLabel(subject, direction), findAllowance(flow, direction)];
  const hasLabel = present !== undefined && item !== undefined && !hasPodLabels(subject);
  if (rules.length === 0 && !hasLabel) return noAdvice(reason);
  return {
    ...(hasLabel && { label: { key: `weir.${direction}`, value: extended(present, item) } }),
    ...(rules.length > 0 && { rules }),
    alsoOpens: [...new Set(sides.flatMap((each) => findAllowance(flow, each).alsoOpens))],
    notes: [...notesOn(flow, direction, item), ...restrictionNotes(subject, direction, item)],
  };
}
