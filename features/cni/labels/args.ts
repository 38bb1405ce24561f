/** Containers whose labels are in the call: those of Nomad, and of callers that weir does not know. */
import type { Workload } from '../attachments/contract.ts';
import { UNNAMED_RUNTIME } from '../protocol/cni-calls.ts';
import type { CniRequest } from '../protocol/cni-request.ts';

/** Arguments of CNI's conventions and of runtimes, which are no labels. */
const RESERVED = /^(IgnoreUnknown|IP|MAC|(NOMAD|K8S|NERDCTL)_.*)$/;
const NOMAD_LABELS = {
  'nomad.region': 'NOMAD_REGION',
  'nomad.namespace': 'NOMAD_NAMESPACE',
  'nomad.job': 'NOMAD_JOB_ID',
  'nomad.group': 'NOMAD_GROUP_NAME',
};

/** Returns the labels in CNI_ARGS, and those in the configuration, which take precedence. */
function labelsInArgs({ args, config }: CniRequest): Record<string, string> {
  const listed = config.get('args').get('cni').get('labels').list();
  return Object.fromEntries([
    ...[...args].filter(([key]) => !RESERVED.test(key)),
    ...listed.map((label): [string, string] => [label.get('key').text(), label.get('value').text()]),
  ]);
}

export function workloadOfArgs(request: CniRequest): Workload {
  const { containerId: id, network, aliases, dns } = request;
  const container = { id, name: id, labels: labelsInArgs(request), networks: [network] };
  return { runtime: UNNAMED_RUNTIME, container, aliases, dns };
}

/** An allocation is called JOB-GROUP-ID, and has the alias JOB-GROUP. A job cannot set the labels that Nomad does. */
export function workloadOfNomad(request: CniRequest): Workload {
  const { containerId: id, network, aliases, dns, args } = request;
  const own = Object.entries(NOMAD_LABELS).map(([label, key]): [string, string] => [
    label,
    args.get(key) ?? '',
  ]);
  const labels = { ...labelsInArgs(request), ...Object.fromEntries(own) };
  const group = `${args.get('NOMAD_JOB_ID')}-${args.get('NOMAD_GROUP_NAME')}`.replaceAll(/[^\w.-]/g, '-');
  const container = { id, name: `${group}-${id.slice(0, 8)}`, labels, networks: [network] };
  return { runtime: 'nomad', container, aliases: [...aliases, group], dns };
}
