/** The hint of a trace about an item of a label that is probably spelt wrongly. */
import { type Denial, denialHint } from '../declared/denial-hint.ts';
import type { Request } from '../requests/request.ts';
import type { SideDecision, SideTrace } from './query.ts';

/** Returns the end of a reason, which is empty without a hint. */
export function hintFor(
  side: SideTrace,
  { verdict, requests }: SideDecision,
  port: number | undefined,
): string {
  // rules for plain HTTP allow the traced request, but deny it inside TLS
  const deniesHttps = port === 443 && requests?.filter.kind === 'http';
  if (verdict !== 'deny' && !deniesHttps) return '';
  const hint = denialHint(side.defaultDeny, {
    names: side.peer.labels.flatMap((label) => /^fqdn:(.*)/.exec(label)?.[1] ?? []),
    port,
    request: httpFields(requests?.asked?.request),
    labels: side.subject.labels,
    peer: side.peer.labels,
  });
  return hint === undefined ? '' : `; hint: ${hint}`;
}

function httpFields(request: Request | undefined): Denial['request'] {
  if (request?.kind === 'http') return request;
  return request?.kind === 'tls' ? { method: '', path: '' } : undefined;
}
