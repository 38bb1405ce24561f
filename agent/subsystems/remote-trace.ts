/** Answers the questions of other hosts about the endpoints and connections of this one, and about its verdicts. */
import type { Subsystem } from '../../base/index.ts';
import type { Parts } from '../parts.ts';
import { ENDPOINTS_QUESTION, hostEndpoints } from '../views/endpoints.ts';
import { hostConnections, OPEN_QUESTION } from '../views/open-connections.ts';
import type { HostQuery } from '../views/trace-host.ts';
import { answerTrace, TRACE_QUESTION } from '../views/trace.ts';

export function openRemoteTrace(parts: Parts): Subsystem {
  parts.questions.handle(ENDPOINTS_QUESTION, () => hostEndpoints(parts));
  parts.questions.handle(OPEN_QUESTION, () => hostConnections(parts));
  parts.questions.handle(TRACE_QUESTION, (query: HostQuery) => answerTrace(parts, query));
  return {};
}
