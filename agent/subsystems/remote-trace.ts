/** Answers the questions of other hosts about the endpoints and connections of this one, and about its verdicts. */
import type { Subsystem } from '../../base/index.ts';
import type { Parts } from '../parts.ts';
import { ENDPOINTS_QUESTION, hostEndpoints } from '../../span/index.ts';
import { hostConnections, OPEN_QUESTION } from '../views/open-connections.ts';
import { answerTrace, type HostQuery, TRACE_QUESTION } from '../../trace/index.ts';

export function openRemoteTrace(parts: Parts): Subsystem {
  parts.questions.handle(ENDPOINTS_QUESTION, () => hostEndpoints(parts));
  parts.questions.handle(OPEN_QUESTION, () => hostConnections(parts));
  parts.questions.handle(TRACE_QUESTION, (query: HostQuery) => answerTrace(parts, query));
  return {};
}
