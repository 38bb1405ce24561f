/** Looks up the secrets that rules and labels name. What is missing or not allowed is undefined, and one of `problems`. */
import {
  bindingProblem,
  type HttpFilter,
  type HttpRule,
  secretBindings,
  secretPaths,
  secretProblem,
  type SecretUse,
} from '../../../policy/index.ts';
import { headerValue, type Secret, type SecretName } from '../../secrets/index.ts';
import type { Origin, SecretHeader } from '../engine.ts';
import type { SiteSources } from './sources.ts';

type HeaderMatch = NonNullable<HttpRule['headerMatches']>[number];

export class SecretValues {
  readonly problems = new Set<string>();
  readonly #secrets: SiteSources['secrets'];

  constructor(secrets: SiteSources['secrets']) {
    this.#secrets = secrets;
  }

  /** Returns the places for which a secret in a label has a header. */
  readonly namesOf = (name: string): string[] => {
    const secret = this.#secrets.get({ name });
    if (secret?.value !== undefined && secret.header && secret.names) return secret.names;
    const problem = secret === undefined ? 'is missing' : 'has no --for and --header';
    this.problems.add(`secret ${name} of a label weir.secrets ${problem}, so no request gets it`);
    return [];
  };

  /** Returns the headers for the requests to a server. Default port: 443. */
  headers(name: string, server: string, port?: number): SecretHeader[] {
    const secret = this.#secrets.get({ name });
    if (secret?.value === undefined) return [];
    const { value } = secret;
    return secretBindings(secret).flatMap(({ names, header }) => {
      const paths = secretPaths(names, server, port);
      return paths?.length === 0
        ? []
        : { secret: name, name: header.name, value: headerValue(header, value), ...(paths && { paths }) };
    });
  }

  certificate(name: SecretName): string | undefined {
    const secret = this.#usable('terminatingTLS', name);
    return secret && secretPem(secret);
  }

  origin(name: SecretName): Origin | undefined {
    const secret = this.#usable('originatingTLS', name);
    if (secret === undefined) return undefined;
    const [{ authority }, client] = [secret, secretPem(secret)];
    return { ...(authority !== undefined && { authority }), ...(client !== undefined && { client }) };
  }

  /**
   * Returns a filter whose header matches have the values of their secrets. `verified` is the server's name, if the
   * requests go to its port 443 over verified TLS.
   */
  withValues({ layers, denied }: HttpFilter, verified?: string): HttpFilter {
    const fill = (rule: HttpRule): HttpRule =>
      rule.headerMatches === undefined
        ? rule
        : { ...rule, headerMatches: rule.headerMatches.map((match) => this.#withValue(match, verified)) };
    return {
      kind: 'http',
      layers: layers.map((layer) => layer.map(({ rule, match }) => ({ rule, match: fill(match) }))),
      ...(denied && { denied }),
    };
  }

  #withValue(match: HeaderMatch, verified: string | undefined): HeaderMatch {
    if (match.secret === undefined) return match;
    const { value: fallback, ...missing } = match;
    if (fallback !== undefined && this.#secrets.get(match.secret) === undefined) return match;
    const secret = this.#usable('headerMatches', match.secret);
    if (secret?.value === undefined) return missing;
    const problem = bindingProblem(secret, verified);
    if (problem === undefined) return { ...match, secret: { name: secret.name }, value: secret.value };
    this.problems.add(`${problem}, so headerMatches with it allows nothing elsewhere`);
    return missing;
  }

  #usable(use: SecretUse, name: SecretName): Secret | undefined {
    const problem = secretProblem(use, name, (each) => this.#secrets.get(each));
    if (problem === undefined) return this.#secrets.get(name);
    this.problems.add(`${problem}, so its rule allows nothing`);
    return undefined;
  }
}

function secretPem({ certificate, key }: Secret): string | undefined {
  return certificate === undefined || key === undefined
    ? undefined
    : `${certificate.trim()}\n${key.trim()}\n`;
}
