/** Finds out whether `weir.egress-deny` keeps the source of a trace from resolving the destination's name. */
import { FIRST_ENDPOINT_IDENTITY } from '../../../base/identity/index.ts';
import { endpointViews } from '../../../network/index.ts';
import { findDenial, lookupDenials, SubjectPolicy } from '../../../policy/index.ts';
import { isNameless } from '../../names/index.ts';
import type { Step } from '../firewall/steps.ts';
import type { ParsedTrace, TraceSources } from '../sources.ts';
import { isAudited, labelsOfParty, resolvedParties } from './party.ts';

/** Returns a denying step if the source does not get the known addresses of the name. */
export function refusedLookup(sources: TraceSources, request: ParsedTrace): Step | undefined {
  const resolved = resolvedParties(sources, request.destination);
  const name = request.isLocalName ? request.destinationName : resolved[0]?.name;
  if (name === undefined) return undefined;
  const endpoints = endpointViews(sources);
  if (isAudited(sources, request.source, endpoints)) return undefined;
  const { compiled, context } = sources.datapath.enforcement;
  // Rules select by labels, so any number of a container will do.
  const subject = { id: FIRST_ENDPOINT_IDENTITY, labels: labelsOfParty(sources, request.source, endpoints) };
  const entryOf = (rule: number): string =>
    `"${compiled.rules[rule - 1]?.rule.denies?.site.text}" of weir.egress-deny`;
  const denials = lookupDenials(new SubjectPolicy(compiled, subject, [], context));
  const whole = findDenial(denials, name, 'name');
  if (whole !== 0)
    return { verdict: 'denied', reason: `${name} does not resolve: it matches ${entryOf(whole)}` };
  const rule = findDenial(denials, name, 'address');
  const open = resolved.find(({ address }) => isNameless(sources.datapath, address));
  if (rule === 0 || (open === undefined && request.isLocalName !== true)) return undefined;
  const server = open === undefined ? 'a container' : `its address ${open.address}`;
  const reason = `${name} does not resolve, because ${entryOf(rule)} cannot apply to ${server}: in place of the name, write host:PORT or CONTAINER:PORT`;
  return { verdict: 'denied', reason };
}
