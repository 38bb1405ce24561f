/**
 * The view "Containers" of `weir ui`: a table of the containers of all hosts, with their addresses, their ports, and
 * the ingress and egress rules that apply to them. Whether a direction is restricted comes from `weir ps`.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { api } from '../../base/core/index.ts';
import { linkTo } from '../address.ts';
import { errorMessage, get, type Live } from '../live.ts';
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
const POLL_MS = 3000;

function serviceText(endpoint: Endpoint): string {
  const party = endpointParty(endpoint);
  return party?.kind === 'service' ? partyTitle(party) : '';
}

/** Returns a container's ports: those that are published or behind a service, then those on which traffic was seen. */
function portTexts({ listed, endpoints }: Row, { inventory, traffic }: Live): string[] {
  const published = (listed?.ports ?? []).map(
    ({ hostPort, port, protocol, openTo, except }) =>
      `published ${hostPort} → ${port}/${protocol.toLowerCase()} for ${openTo.join(', ') || 'nobody'}` +
      (except.length > 0 ? ` except ${except.join(', ')}` : ''),
  );
  const addresses = endpoints.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
  const offered = (inventory?.services ?? []).flatMap(({ name, frontend, protocol, backends }) =>
    backends
      .filter(({ address }) => addresses.includes(address) && (name !== '' || listed === undefined))
      .map(({ port }) => `${name || 'published'} ${frontend.port} → ${port}/${protocol.toLowerCase()}`),
  );
  const id = endpoints[0] && endpointParty(endpoints[0])?.id;
  const incoming = [...traffic.edges.values()].filter(
    ({ to, outcome }) => to.id === id && outcome !== 'denied',
  );
  const used = [...new Set(incoming.flatMap(({ summary }) => summary.ports))];
  return [...new Set([...published, ...offered]), ...(used.length > 0 ? [`in use: ${used.join(', ')}`] : [])];
}

/** Returns a container's label for one direction, and the names of the rules that select it. */
function ruleNames(endpoint: Endpoint, rules: api.Rule[], direction: 'ingress' | 'egress'): string[] {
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
  return [...declared.map((label) => label.slice('container:'.length)), ...imported];
}

/** Shows the state of one direction as `weir ps` has it, and its rules. */
function Direction(props: { row: Row; rules: api.Rule[]; direction: 'ingress' | 'egress' }): JSX.Element {
  const { row, rules, direction } = props;
  const { state = 'unknown', allowsAll = false, denials = 0 } = row.listed?.[direction] ?? {};
  const [endpoint] = row.endpoints;
  return (
    <td class="wrap">
      <span class="muted">
        {state}
        {allowsAll && ': rules allow all'}
        {denials > 0 && `, ${counted(denials, 'denial')} in the last hour`}
      </span>
      {endpoint && ruleNames(endpoint, rules, direction).map((name) => <code class="rule">{name}</code>)}
    </td>
  );
}

/** A line of the table. `listed` is missing if the container's host has not reported how it is protected. */
interface Row {
  name: string;
  node: string;
  service: string;
  listed?: api.ListedContainer;
  endpoints: Endpoint[];
}

function Line({ row, live }: { row: Row; live: Live }): JSX.Element {
  const { name, listed, endpoints } = row;
  const others = listed?.networks.filter((each) => !endpoints.some(({ network }) => network === each));
  return (
    <tr>
      <th scope="row">
        <a href={linkTo({ view: 'flows', search: name })}>{name}</a>
        <div class="muted">
          {row.service} {endpoints.find(({ state }) => state !== 'ready')?.state}
        </div>
        {listed?.bypasses.map(({ message }) => (
          <div class="muted">{message}</div>
        ))}
      </th>
      <td>{row.node}</td>
      <td>
        {endpoints.map(({ network, ipv4, ipv6 }) => (
          <div>
            {ipv4} {ipv6} <span class="muted">{network}</span>
          </div>
        ))}
        {others?.map((network) => (
          <div class="muted">{network}</div>
        ))}
      </td>
      <td>
        {portTexts(row, live).map((text) => (
          <div>{text}</div>
        ))}
      </td>
      <Direction row={row} rules={live.inventory!.rules} direction="ingress" />
      <Direction row={row} rules={live.inventory!.rules} direction="egress" />
    </tr>
  );
}

/** Joins the containers of `weir ps` with their endpoints. A host with an earlier release reports only endpoints. */
function joinRows(containers: readonly api.ListedContainer[], all: readonly Endpoint[]): Row[] {
  const rows = new Map<string, Row>();
  for (const endpoints of byContainer(all)) {
    const [{ id, containerId, containerName, endpointId, node = '' }] = endpoints;
    const name = containerName || `endpoint ${id}`;
    rows.set(containerId || endpointId, { name, node, service: serviceText(endpoints[0]), endpoints });
  }
  for (const listed of containers) {
    const { id, name, node, service } = listed;
    rows.set(id, { name, service, endpoints: [], ...rows.get(id), node, listed });
  }
  return [...rows.values()].toSorted((a, b) => a.name.localeCompare(b.name));
}

/** Polls the answer of `weir ps` while the view is open. After a failure it has no containers, so no state is stale. */
function useContainers(): { containers: api.ListedContainer[]; problems: string[] } | undefined {
  const [answer, setAnswer] = useState<ReturnType<typeof useContainers>>();
  useEffect(() => {
    let isOpen = true;
    const poll = async (isFirst = false): Promise<void> => {
      if (!isOpen) return;
      try {
        if (document.hidden && !isFirst) return;
        const { containers, unavailable } = await get<api.ContainerList>('v1/containers');
        setAnswer({ containers, problems: unavailable.map(({ node, reason }) => `host ${node}: ${reason}`) });
      } catch (error) {
        setAnswer({ containers: [], problems: [errorMessage(error)] });
      } finally {
        setTimeout(() => void poll(), POLL_MS);
      }
    };
    void poll(true);
    return () => void (isOpen = false);
  }, []);
  return answer;
}

export function ContainersView({ live, address }: ViewProps): JSX.Element {
  live.history.need(); // for the ports in use
  const { containers = [], problems = [] } = useContainers() ?? {};
  const all = live.inventory === undefined ? [] : joinRows(containers, live.inventory.endpoints);
  if (all.length + problems.length === 0) return <NoContainers live={live} />;
  const search = (address.values['search'] ?? '').trim().toLowerCase();
  const found = all.filter(({ name, node, service, listed, endpoints }) =>
    [name, node, service, listed?.networks, endpoints.map(({ network, ipv4, ipv6 }) => [network, ipv4, ipv6])]
      .flat(2)
      .join(' ')
      .toLowerCase()
      .includes(search),
  );
  return (
    <>
      <div class="toolbar">
        <TextField address={address} name="search" label="Search" />
        <span class="summary">
          {counted(found.length, 'container')}
          {found.length > MAX_SHOWN && `; search to see more than the first ${MAX_SHOWN}`}
          {problems.length > 0 && `; the list is incomplete: ${problems.join('; ')}`}
        </span>
      </div>
      <div class="scroll">
        <table aria-label="Containers">
          <Head names={COLUMNS} />
          <tbody>
            {found.slice(0, MAX_SHOWN).map((row) => (
              <Line key={`${row.node} ${row.name}`} row={row} live={live} />
            ))}
          </tbody>
        </table>
      </div>
    </>
  );
}
