/**
 * The agent's side of `weir policy trace` and `weir policy import --dry-run`. It provides their API routes. It also
 * answers other hosts of the cluster, which request this host's part of a trace if it involves a container or an
 * address of this host.
 */
import {
  type api,
  badRequest,
  ExtensionPoint,
  type Routes,
  withoutLabelCredentials,
} from '../../base/core/index.ts';
import { defineSubsystem, type Feature } from '../../base/feature/index.ts';
import { clusterSubsystem, meshSettingsSubsystem, questionsSubsystem } from '../../cluster/feature.ts';
import {
  datapathSubsystem,
  endpointsSubsystem,
  extensionsSubsystem,
  identitiesSubsystem,
  identityLabelsSubsystem,
  networksSubsystem,
  policySubsystem,
  servicesSubsystem,
} from '../../network/feature.ts';
import { readImport } from '../../network/index.ts';
import { blockSubsystem } from '../block/feature.ts';
import { hostFirewallSubsystem } from '../firewall/feature.ts';
import { openHostConnections } from '../firewall/index.ts';
import { floatingSubsystem } from '../floating/feature.ts';
import { requestsSubsystem } from '../l7/feature.ts';
import { meshSubsystem } from '../mesh/feature.ts';
import { learnedNamesSubsystem } from '../names/feature.ts';
import { secretsSubsystem } from '../secrets/feature.ts';
import { multiHostSubsystem } from '../multi-host/feature.ts';
import { tryAnswer, TRACE_QUESTION } from './cluster/trace-policy.ts';
import { HOST_TRACE_QUESTION, tracePolicy, traceToHost } from './firewall/trace-policy.ts';
import { type HostQuery, traceHere } from './host/trace-here.ts';
import { previewImport } from './preview/preview.ts';
import { reportInSteps } from './preview/report.ts';
import type { Explainer, ParsedTrace } from './sources.ts';

/** The subsystems whose state a verdict depends on. */
export const TRACE_NEEDS = [
  clusterSubsystem,
  questionsSubsystem,
  networksSubsystem,
  datapathSubsystem,
  identityLabelsSubsystem,
  policySubsystem,
  servicesSubsystem,
  endpointsSubsystem,
  secretsSubsystem,
  multiHostSubsystem,
  learnedNamesSubsystem,
  requestsSubsystem,
  hostFirewallSubsystem,
  blockSubsystem,
  floatingSubsystem,
] as const;

/** Offers the place for the function that explains flows. It needs the review, which depends on this feature. */
export const explainerSubsystem = defineSubsystem({
  name: 'explanations in traces',
  needs: [policySubsystem],
  open: () => ({ explainer: new ExtensionPoint<Explainer>('explainer') }),
});

const traceSubsystem = defineSubsystem({
  name: 'traces',
  needs: [
    ...TRACE_NEEDS,
    explainerSubsystem,
    extensionsSubsystem,
    identitiesSubsystem,
    meshSettingsSubsystem,
    meshSubsystem,
  ],
  open: (inputs) => {
    const { questions, extensions, policy, datapath } = inputs;
    questions.handle(TRACE_QUESTION, (query: HostQuery) => tryAnswer(() => traceHere(inputs, query)));
    questions.handle(HOST_TRACE_QUESTION, (query: HostQuery) => tryAnswer(() => traceToHost(inputs, query)));
    extensions.ruleReports.set((compiled, rules) => reportInSteps(inputs, compiled, rules));
    const routes: Routes = {
      tracePolicy: async ({ body }) =>
        withoutLabelCredentials(await tracePolicy(inputs, { ...parseTrace(body()), wantsAdvice: true })),
      previewPolicy: async (call) => {
        const { files, replaceAll } = await readImport(call);
        const sources = { ...inputs, hostConnections: () => openHostConnections(datapath) };
        return previewImport(sources, policy.plan(files, { replaceAll }));
      },
    };
    return { routes };
  },
});

/** Throws UserError REQUEST_INVALID unless each end is given in one way. */
export function parseTrace(request: api.TraceRequest): ParsedTrace {
  for (const end of ['source', 'destination'] as const)
    if (Object.keys(request[end]).length !== 1)
      throw badRequest(`$.${end} must have exactly one of labels, endpoint, identity, address`);
  return { dports: [], ...request };
}

export const traceFeature: Feature = { subsystems: [traceSubsystem] };
