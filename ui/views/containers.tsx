/**
 * The view "Containers" of `weir ui`: a table of the containers of all hosts, with their addresses, their ports, and
 * the ingress and egress rules that apply to them.
 */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { linkTo } from '../address.ts';
import type { Live } from '../live.ts';
import { counted, ruleName } from '../model/flow-text.ts';
import { byContainer, endpointParty } from '../model/graph.ts';
import { partyTitle } from '../model/party.ts';
// past the index: the index needs Node.js
import { Selector } from '../../policy/resolve/selector.ts';
import { Head, NoContainers, TextField, type ViewProps } from '../parts.tsx';

type Endpoint = api.Endpoint;

/** Whether a rule applies to a container. */
function selects(rule: api.Rule, { identity, containerName }: Endpoint): boolean {
  if (rule['nodeSelector'] !== undefined) return false;
  const selector = new Selector(rule['endpointSelector'] ?? {}, { isOfSubjects: true });
  return selector.matchesLabels([...identity.labels, `weir:name=${containerName}`]);
}

const COLUMNS = ['Container', 'Host', 'Addresses', 'Ports', 'Ingress', 'Egress'];
const MAX_SHOWN = 300;

function serviceText(endpoint: Endpoint): string {
  const party = endpointParty(endpoint);
  return party?.kind === 'service' ? partyTitle(party) : '';
}

/** Returns a container's ports: those that are published or behind a service, then those on which traffic was seen. */
function portTexts(endpoints: Endpoint[], { inventory, traffic }: Live): string[] {
  const addresses = endpoints.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
  const offered = (inventory?.services ?? []).flatMap(({ name, frontend, protocol, backends }) =>
    backends
      .filter(({ address }) => addresses.includes(address))
      .map(({ port }) => `${name || 'published'} ${frontend.port} → ${port}/${protocol.toLowerCase()}`),
  );
  const id = endpointParty(endpoints[0]!)?.id;
  const incoming = [...traffic.edges.values()].filter(
    ({ to, outcome }) => to.id === id && outcome !== 'denied',
  );
  const used = [...new Set(incoming.flatMap(({ summary }) => summary.ports))];
  return [...new Set(offered), ...(used.length > 0 ? [`in use: ${used.join(', ')}`] : [])];
}

/** Shows how one direction of a container is enforced, with its label and the names of the rules that select it. */
function Rules(props: {
  endpoint: Endpoint;
  rules: api.Rule[];
  direction: 'ingress' | 'egress';
}): JSX.Element {
  const { endpoint, rules, direction } = props;
  const isOwn = (rule: api.Rule): boolean =>
    (direction in rule || `${direction}Deny` in rule) && selects(rule, endpoint);
  const nameOf = (rule: api.Rule): string =>
    ((rule['labels'] ?? []) as string[]).map(ruleName).join(', ') || `rule ${rules.indexOf(rule) + 1}`;
  // the policy has the rules from labels only for containers of this host
  const declared = endpoint.identity.labels.filter((label) =>
    label.startsWith(`container:weir.${direction}=`),
  );
  const imported = rules
    .filter(isOwn)
    .map(nameOf)
    .filter((name) => !name.startsWith(`weir.${direction}=`) || declared.length === 0);
  const enforced = endpoint.policy.audit ? 'audit mode' : 'only what rules allow';
  return (
    <td class="wrap">
      <span class="muted">{endpoint.policy[direction] ? enforced : 'default isolation'}</span>
      {[...declared.map((label) => label.slice('container:'.length)), ...imported].map((name) => (
        <code class="rule">{name}</code>
      ))}
    </td>
  );
}

function Line({ endpoints, live }: { endpoints: [Endpoint, ...Endpoint[]]; live: Live }): JSX.Element {
  const [endpoint] = endpoints;
  const { rules, nodes } = live.inventory!;
  return (
    <tr>
      <th scope="row">
        <a href={linkTo({ view: 'flows', search: endpoint.containerName })}>
          {endpoint.containerName || `endpoint ${endpoint.id}`}
        </a>
        <div class="muted">
          {serviceText(endpoint)} {endpoint.state !== 'ready' && endpoint.state}
        </div>
      </th>
      <td>{endpoint.node ?? nodes.find(({ local }) => local)?.name}</td>
      <td>
        {endpoints.map(({ network, ipv4, ipv6 }) => (
          <div>
            {ipv4} {ipv6} <span class="muted">{network}</span>
          </div>
        ))}
      </td>
      <td>
        {portTexts(endpoints, live).map((text) => (
          <div>{text}</div>
        ))}
      </td>
      <Rules endpoint={endpoint} rules={rules} direction="ingress" />
      <Rules endpoint={endpoint} rules={rules} direction="egress" />
    </tr>
  );
}

export function ContainersView({ live, address }: ViewProps): JSX.Element {
  live.history.need(); // for the ports in use
  const all = byContainer(live.inventory?.endpoints ?? []);
  if (all.length === 0) return <NoContainers live={live} />;
  const search = (address.values['search'] ?? '').trim().toLowerCase();
  const matches = (each: Endpoint): boolean =>
    [each.containerName, serviceText(each), each.network, each.ipv4, each.ipv6, each.node]
      .join(' ')
      .toLowerCase()
      .includes(search);
  const found = all
    .filter((endpoints) => endpoints.some(matches))
    .toSorted(([a], [b]) => a.containerName.localeCompare(b.containerName));
  return (
    <>
      <div class="toolbar">
        <TextField address={address} name="search" label="Search" />
        <span class="summary">
          {counted(found.length, 'container')}
          {found.length > MAX_SHOWN && `; search to see more than the first ${MAX_SHOWN}`}
        </span>
      </div>
      <div class="scroll">
        <table aria-label="Containers">
          <Head names={COLUMNS} />
          <tbody>
            {found.slice(0, MAX_SHOWN).map((endpoints) => (
              <Line key={endpoints[0].endpointId} endpoints={endpoints} live={live} />
            ))}
          </tbody>
        </table>
      </div>
    </>
  );
}
