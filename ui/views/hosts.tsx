/**
 * The view "Hosts" of the page: the hosts of the cluster, and the health of this host as `weir status`
 * reports it.
 */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { Badge, Empty, Facts, Prose, type ViewProps } from '../parts.tsx';
import { useRead } from '../reads.ts';
import { SLOW_POLL_MS } from './server.tsx';

/** The style of the badge for each state of health. Badges are styled by the outcomes of flows. */
const LOOKS = { ok: 'allowed', warning: 'audited', failure: 'denied' } as const;

function State({ node, host }: { node: api.Node; host: api.FlowHost | undefined }): JSX.Element {
  if (node.state !== 'ready') return <Badge outcome="denied" text={node.state} />;
  if (host?.state !== 'unavailable') return <Badge outcome="allowed" text={node.state} />;
  return (
    <>
      <Badge outcome="audited" text="does not answer" /> {host.reason}
    </>
  );
}

function Host({ node, host }: { node: api.Node; host: api.FlowHost | undefined }): JSX.Element {
  const facts = {
    State: <State node={node} host={host} />,
    Address: node.address,
    Subnets: node.prefixes.join(', '),
    Version: node.version,
    'Policy revision': String(node.revision),
    'Flows seen': host?.seen.toLocaleString('en') ?? '',
    'Flows lost': host?.lost.toLocaleString('en') ?? '',
  };
  return (
    <section class="card">
      <h2>
        {node.name} {node.local && <span class="muted">this host</span>}
      </h2>
      <Facts facts={facts} />
    </section>
  );
}

export function HostsView({ live: { inventory } }: ViewProps): JSX.Element {
  const status = useRead<api.Status>('v1/status', SLOW_POLL_MS).value;
  if (inventory === undefined) return <Empty title="Waiting for the agent" />;
  const { nodes, hosts } = inventory;
  const lines = Object.entries(status?.components ?? {}).toSorted(
    ([, a], [, b]) => Number(a.state === 'ok') - Number(b.state === 'ok'),
  );
  return (
    <div class="scroll page narrow" tabIndex={0} role="group" aria-label="Hosts">
      {nodes.map((node) => (
        <Host key={node.name} node={node} host={hosts.find((each) => each.node === node.name)} />
      ))}
      <section class="card">
        <h2>Status of this host</h2>
        {lines.map(([name, { state, message }]) => (
          <div key={name} class="row">
            <Badge outcome={LOOKS[state]} text={state} />
            <span class="grow">
              <b>{name}</b> <Prose text={message} />
            </span>
          </div>
        ))}
      </section>
    </div>
  );
}
