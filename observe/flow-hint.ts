/** Explains a denial that the spelling of a label has probably caused, or that no label can change. */
import { type api, DROP_HOST_POLICY_DENIED, HOST_DROP_REASONS } from '../base/core/index.ts';
import { labelledCluster } from '../base/identity/index.ts';
import { denialHint } from '../policy/index.ts';

const HOST_HINT = '`weir firewall status` shows to whom the host firewall opens each port';

/** Returns undefined for most flows. */
export function flowHint(flow: api.Flow): string | undefined {
  const { reasonCode, request, dnsName, source, destination } = flow;
  if (HOST_DROP_REASONS.has(reasonCode))
    return reasonCode === DROP_HOST_POLICY_DENIED ? HOST_HINT : undefined;
  const origins = hintOrigins(flow);
  if (reasonCode === 0 || origins.length === 0) return undefined;
  const peer = [source, destination].find(({ labels }) => labelledCluster(labels) !== undefined);
  return denialHint(origins, {
    names: serverNames(flow),
    port: dnsName === undefined ? destination.port : undefined,
    request: request?.kind === 'http' ? request : undefined,
    labels: (source.cluster === undefined ? source : destination).labels,
    peer: peer?.labels,
    peerAddress: peer?.ip,
  });
}

/** No rule decides on a request that is not HTTP. Rules in the labels of another cluster do not apply here. */
function hintOrigins({ request, rule, ruleLabels, source }: api.Flow): string[] {
  return request !== undefined && rule === 0 && source.cluster === undefined ? source.labels : ruleLabels;
}

function serverNames({ request, dnsName, destination }: api.Flow): string[] {
  const host = request?.kind === 'http' ? request.host.replace(/\.?(:\d+)?$/, '') : undefined;
  const name = request?.kind === 'tls' ? request.serverName : (host ?? dnsName);
  return name ? [name.toLowerCase()] : (destination.dnsNames ?? []);
}
