/** Answers the questions of other hosts about the endpoints and connections of this one, and about its verdicts. */
import { ENDPOINTS_QUESTION, hostEndpoints } from '../../features/span/index.ts';
import { hostConnections, OPEN_QUESTION } from '../views/open-connections.ts';
import {
  answerOf,
  HOST_TRACE_QUESTION,
  type HostQuery,
  TRACE_QUESTION,
  traceHere,
  traceToHost,
} from '../../features/trace/index.ts';
import { defineSubsystem } from '../subsystem.ts';
import { blockSubsystem } from './block.ts';
import { datapathSubsystem } from './datapath.ts';
import { endpointsSubsystem } from './endpoints.ts';
import { hostFirewallSubsystem } from './host-firewall.ts';
import { identityLabelsSubsystem } from './identity-labels.ts';
import { learnedNamesSubsystem } from './learned-names.ts';
import { networksSubsystem } from './networks.ts';
import { policySubsystem } from './policy.ts';
import { requestsSubsystem } from './requests.ts';
import { secretsSubsystem } from './secrets.ts';
import { servicesSubsystem } from './services.ts';
import { spanSubsystem } from './span.ts';

export const answersSubsystem = defineSubsystem({
  name: 'answers to other hosts',
  needs: [
    secretsSubsystem,
    networksSubsystem,
    datapathSubsystem,
    learnedNamesSubsystem,
    policySubsystem,
    identityLabelsSubsystem,
    servicesSubsystem,
    spanSubsystem,
    endpointsSubsystem,
    requestsSubsystem,
    hostFirewallSubsystem,
    blockSubsystem,
  ],
  open: (inputs) => {
    inputs.questions.handle(ENDPOINTS_QUESTION, () => hostEndpoints(inputs));
    inputs.questions.handle(OPEN_QUESTION, () => hostConnections(inputs));
    inputs.questions.handle(TRACE_QUESTION, (query: HostQuery) => answerOf(() => traceHere(inputs, query)));
    inputs.questions.handle(HOST_TRACE_QUESTION, (query: HostQuery) =>
      answerOf(() => traceToHost(inputs, query)),
    );
    return {};
  },
});
