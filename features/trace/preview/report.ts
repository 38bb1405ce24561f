/**
 * Reports what each rule of `weir policy import` selects on this host, with warnings about likely mistakes. This file
 * collects the host's identities, networks and secrets, and `reportRules` of policy/ checks the rules against them.
 */
import { setImmediate } from 'node:timers/promises';
import type { api } from '../../../base/core/index.ts';
import { clusterNames } from '../../../cluster/index.ts';
import { type CompiledPolicy, reportRules, type Rule } from '../../../policy/index.ts';
import { listClearHosts } from '../host/path.ts';
import type { ReportSources } from '../sources.ts';

/** Rules reported per batch before yielding to other tasks. */
const BATCH = 500;

/** Returns the same as `buildReport`, and yields regularly to other tasks. */
export async function reportInSteps(
  sources: ReportSources,
  policy: CompiledPolicy,
  imported: readonly Rule[],
): Promise<api.RuleReport[]> {
  const reports: api.RuleReport[] = [];
  for (let at = 0; at < imported.length; at += BATCH) {
    await setImmediate();
    reports.push(...buildReport(sources, policy, imported.slice(at, at + BATCH)));
  }
  return reports.toSorted((a, b) => a.rule - b.rule);
}

/** Returns a report for each rule of `policy` that is also in `imported`. */
function buildReport(
  sources: ReportSources,
  policy: CompiledPolicy,
  imported: readonly Rule[],
): api.RuleReport[] {
  const { config, datapath, identities, networks } = sources;
  const owners = datapath.endpoints.list().flatMap(({ owner }) => owner ?? []);
  const internal = new Set(owners.filter(({ noWorld }) => noWorld).map(({ identity }) => identity));
  const used = identities.list().filter(({ endpoints }) => endpoints > 0);
  const remote = new Map(
    [...datapath.overlay.list().values()].map(({ identity, labels }) => [identity, labels]),
  );
  const others = sources.cluster?.nodes.list().filter(({ isLocal }) => !isLocal) ?? [];
  const reports = reportRules(policy, imported, {
    hosts: [
      { name: config.nodeName, labels: config.nodeLabels },
      ...others.map(({ name, labels = [] }) => ({ name, labels })),
    ],
    identities: used.map((identity) => ({ ...identity, internal: internal.has(identity.id) })),
    remote: [...remote].map(([id, labels]) => ({ id, labels, endpoints: 0, internal: false })),
    networks: [...networks.list(), ...networks.bridges()].flatMap(({ name }) => name ?? []),
    clusters: clusterNames(sources.meshSettings),
    containerRanges: datapath.ipcache.sources.cluster,
    hasOthers: datapath.ipcache.sources.nodes.length > 0,
    clearHosts: listClearHosts(datapath),
    secretOf: (name) => sources.secrets.get(name),
    context: datapath.enforcement.context,
  });
  return reports.map((report) => ({
    ...report,
    warnings: report.warnings.map(({ fix, ...warning }) =>
      fix === undefined ? warning : { ...warning, fix: { ...fix } },
    ),
  }));
}
