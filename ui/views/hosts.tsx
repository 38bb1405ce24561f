/**
 * The view "Hosts" of `weir ui`: a table of the hosts of the cluster, and the health of this host as `weir status`
 * reports it.
 */
import type { JSX } from 'preact';
import type { api } from '../../base/core/index.ts';
import { Badge, Empty, Head, Prose, type ViewProps } from '../parts.tsx';

const COLUMNS = [
  'Host',
  'State',
  'Address',
  'Subnets',
  'Version',
  'Policy revision',
  'Flows seen',
  'Flows lost',
];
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

export function HostsView({ live: { inventory } }: ViewProps): JSX.Element {
  if (inventory === undefined) return <Empty title="Waiting for the agent" />;
  const { nodes, hosts, status } = inventory;
  const lines = nodes.map((node) => {
    const host = hosts.find((each) => each.node === node.name);
    return (
      <tr key={node.name}>
        <th scope="row">
          {node.name} {node.local && <span class="muted">this host</span>}
        </th>
        <td class="wrap">
          <State node={node} host={host} />
        </td>
        <td>{node.address}</td>
        <td class="wrap">{node.prefixes.join(', ')}</td>
        <td>{node.version}</td>
        <td>{node.revision}</td>
        <td>{host?.seen.toLocaleString('en')}</td>
        <td>{host?.lost.toLocaleString('en')}</td>
      </tr>
    );
  });
  return (
    <div class="scroll page" tabIndex={0} role="group" aria-label="Hosts">
      <h2>Hosts</h2>
      <table>
        <Head names={COLUMNS} />
        <tbody>{lines}</tbody>
      </table>
      <h2>Health of this host</h2>
      <table>
        <Head names={['Part', 'State', 'Message']} />
        <tbody>
          {Object.entries(status.components).map(([name, { state, message }]) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>
                <Badge outcome={LOOKS[state]} text={state} />
              </td>
              <td class="wrap">
                <Prose text={message} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
