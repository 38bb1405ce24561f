/** Answers the questions of other hosts about the endpoints of this one. */
import type { Subsystem } from '../../base/index.ts';
import type { Parts } from '../parts.ts';
import { ENDPOINTS_QUESTION, hostEndpoints } from '../views/endpoints.ts';

export function openRemoteTrace(parts: Parts): Subsystem {
  parts.questions.handle(ENDPOINTS_QUESTION, () => hostEndpoints(parts));
  return {};
}
