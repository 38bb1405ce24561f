/** The part of a trace about server names, and about the requests to those whose TLS the proxy opens. */
import type { TlsFilter } from '../requests/filter.ts';
import type { HttpRequest, TlsRequest } from '../requests/request.ts';
import { type OpenedName, openedPatterns, passesOtherProtocols, treatName } from '../requests/server-name.ts';
import { getsSecret, secretPaths } from '../secret-target.ts';
import { type SecretLookup, secretProblem } from '../secret-use.ts';
import { answerHttp } from './http-trace.ts';
import type { RequestAnswer, RequestDecision } from './query.ts';

export interface TlsPlace {
  /** The DNS names of the destination. */
  names: readonly string[];
  /** As in `TraceQuery`. */
  serverName: string | undefined;
  secretOf: SecretLookup;
}

type Asked = HttpRequest | TlsRequest;

/** An HTTP request is inside TLS. Returns undefined for one without a name if the filter lets plain HTTP pass. */
export function decideTls(
  filter: TlsFilter,
  request: Asked | undefined,
  place: TlsPlace,
): RequestDecision | undefined {
  const serverName = askedServerName(request, place);
  const treatment = treatName(filter, serverName, (name) => place.secretOf({ name })?.names);
  if (treatment.action === 'open') {
    const opened = {
      serverName,
      secrets: treatment.secrets,
      problem: contextProblem(treatment, place.secretOf),
    };
    return {
      filter,
      opened,
      ...(request && {
        asked: answerOpened({ ...treatment, port: filter.secretPort }, serverName, request, place),
      }),
    };
  }
  if (request === undefined) return { filter };
  const isNameless = request.kind === 'http' && serverName === '' && place.serverName === undefined;
  if (isNameless && openedPatterns(filter).length === 0 && passesOtherProtocols(filter)) return undefined;
  const isAllowed = treatment.action === 'pass';
  const effects = isAllowed && request.kind === 'http' ? ['does not open TLS, so any request passes'] : [];
  return {
    filter,
    asked: { request: { kind: 'tls', serverName }, isAllowed, rule: treatment.rule, effects },
  };
}

function askedServerName(request: Asked | undefined, { serverName, names }: TlsPlace): string {
  if (request?.kind === 'tls') return request.serverName.toLowerCase();
  const host = request && nameIn(request);
  const isOfDestination = host !== undefined && (names.length === 0 || names.includes(host));
  return serverName?.toLowerCase() ?? (isOfDestination ? host : (names[0] ?? ''));
}

function nameIn({ host }: HttpRequest): string {
  return host.toLowerCase().replace(/\.?(:\d+)?$/, '');
}

/** `port` is the filter's `secretPort`. */
function answerOpened(
  site: OpenedName & { port: number | undefined },
  name: string,
  request: Asked,
  place: TlsPlace,
): RequestAnswer {
  const { rule, filter, hasOrigin, secrets } = site;
  const { secretOf } = place;
  const cause = contextProblem(site, secretOf) ?? (site.isResolved ? disagreement(name, request, place) : '');
  if (cause) return { request, rule, isAllowed: false, isFinal: true, cause };
  if (request.kind === 'tls') return { request, rule, isAllowed: true };
  if (request.method.toUpperCase() === 'CONNECT')
    return { request, rule, isAllowed: false, isFinal: true, cause: 'TLS that is opened has no tunnels' };
  const answer = answerHttp(filter.layers, request, {
    secretOf,
    verified: site.isHttps && site.port === undefined ? name : undefined,
    labelled: secrets
      .flatMap((each) => secretOf({ name: each }) ?? [])
      .filter(({ names = [] }) => getsSecret(secretPaths(names, name, site.port), request.path)),
  });
  const plain = answer.isAllowed && !hasOrigin ? ['sends it to the server without TLS'] : [];
  return { ...answer, rule: answer.rule || rule, effects: [...(answer.effects ?? []), ...plain] };
}

function contextProblem(site: OpenedName, secretOf: SecretLookup): string | undefined {
  return (['terminatingTLS', 'originatingTLS'] as const)
    .map((use) => site[use] && secretProblem(use, site[use], secretOf))
    .find(Boolean);
}

function disagreement(name: string, request: Asked, { names }: TlsPlace): string | undefined {
  if (!names.includes(name)) return `the server name ${name} is not a name of the destination`;
  if (request.kind === 'tls' || nameIn(request) === name) return undefined;
  return `the host ${request.host} is not the server name`;
}
