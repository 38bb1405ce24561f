/**
 * Reads the address of Kubernetes' API server and the credentials for it from a kubeconfig file, the format of kubectl.
 * It reads both the file that a user gives to `weir kubernetes install`, and the one that this command stores for the
 * agent.
 */
import { readFileSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { UserError, yaml } from '../../../base/core/index.ts';

export interface Credentials {
  /** Such as https://192.0.2.1:6443. */
  server: URL;
  /** Options of Node's TLS. */
  tls: { ca?: Buffer; cert?: Buffer; key?: Buffer; servername?: string };
  token?: string;
  /** The absolute path at which `token` is renewed. */
  tokenFile?: string;
}

type Section = Partial<Record<string, unknown>>;

/**
 * Reads a kubeconfig and the files that it names, so call it again for a renewed token. Throws UserError
 * KUBECONFIG_INVALID.
 * @error KUBECONFIG_INVALID weir cannot read or use the credentials for Kubernetes' API server. They need the server's
 * `https://` address, and a token or a client certificate. weir always verifies the server's certificate, so replace
 * `insecure-skip-tls-verify` by `certificate-authority`. It runs no program to get credentials (`exec` in a
 * kubeconfig).
 */
export function readKubeconfig(path: string): Credentials {
  try {
    const config = asSection(yaml().parse(readFileSync(path, 'utf8'), { logLevel: 'error' }));
    const context = named(config, 'context', config['current-context']);
    const [cluster, user] = [
      named(config, 'cluster', context['cluster']),
      named(config, 'user', context['user']),
    ];
    return readCredentials(cluster, user, dirname(path));
  } catch (cause) {
    // the parser's message quotes the file, which has secrets
    const reason =
      cause instanceof yaml().YAMLError ? `line ${cause.linePos?.[0].line} is not valid YAML` : cause;
    throw new UserError('KUBECONFIG_INVALID', `cannot use ${path}`, { cause: reason });
  }
}

function readCredentials(cluster: Section, user: Section, folder: string): Credentials {
  const server = URL.canParse(asText(cluster['server'])) ? new URL(asText(cluster['server'])) : undefined;
  if (server?.protocol !== 'https:') throw new Error('its cluster needs a server with https://');
  if (cluster['insecure-skip-tls-verify'] === true)
    throw new Error('weir verifies the server: replace insecure-skip-tls-verify by certificate-authority');
  const file = (name: unknown): Buffer | undefined =>
    asText(name) === '' ? undefined : readFileSync(resolve(folder, asText(name)));
  const pem = (section: Section, key: string): Buffer | undefined => {
    const data = asText(section[`${key}-data`]);
    return data === '' ? file(section[key]) : Buffer.from(data, 'base64');
  };
  const [ca, cert, key] = [
    pem(cluster, 'certificate-authority'),
    pem(user, 'client-certificate'),
    pem(user, 'client-key'),
  ];
  const bearer = readToken(user, folder);
  if (bearer.token === undefined && cert === undefined)
    throw new Error('its user needs a token or a client certificate; weir runs no program for credentials');
  const servername = asText(cluster['tls-server-name']);
  const tls = Object.entries({ ca, cert, key, servername }).filter(([, value]) => Boolean(value));
  return { server, tls: Object.fromEntries(tls), ...bearer };
}

/**
 * Reads a user's token. With both `token` and `tokenFile`, `token` is a copy from the installation, and applies unless
 * the file has a renewed token of the same account.
 */
function readToken(user: Section, folder: string): Pick<Credentials, 'token' | 'tokenFile'> {
  const copy = asText(user['token']).trim();
  if (asText(user['tokenFile']) === '') return copy === '' ? {} : { token: copy };
  const tokenFile = resolve(folder, asText(user['tokenFile']));
  const token =
    copy === '' ? readFileSync(tokenFile, 'utf8').trim() : (renewedToken(tokenFile, copy) ?? copy);
  return token === '' ? {} : { token, tokenFile };
}

/**
 * Returns the token in a file if it can replace `former`. The file must belong to root or the agent's user, and the
 * token to the same account: after the installation, the file may be deleted, created again by another user, or used
 * for another account.
 */
export function renewedToken(path: string, former: string): string | undefined {
  try {
    const stats = statSync(path);
    if (!stats.isFile() || ![0, process.getuid?.()].includes(stats.uid)) return undefined;
    const token = readFileSync(path, 'utf8').trim();
    return isToken(token) && tokenSubject(token) === tokenSubject(former) ? token : undefined;
  } catch {
    return undefined;
  }
}

export function isToken(text: string): boolean {
  return /^[!-~]+$/.test(text);
}

/** Returns the account of a JSON Web Token; undefined for other tokens. */
function tokenSubject(token: string): unknown {
  try {
    return asSection(JSON.parse(Buffer.from(token.split('.')[1] ?? '', 'base64url').toString()))['sub'];
  } catch {
    return undefined;
  }
}

/** Returns an entry of `clusters`, `contexts` or `users`. Without a name, it must be the only one. */
function named(config: Section, kind: string, name: unknown): Section {
  const list = config[`${kind}s`];
  const entries = Array.isArray(list) ? list.map(asSection) : [];
  const found = entries.find((entry) => entry['name'] === name || (!name && entries.length === 1));
  if (found === undefined)
    throw new Error(name ? `it has no ${kind} ${JSON.stringify(name)}` : `it chooses no ${kind}`);
  return asSection(found[kind]);
}

function asSection(value: unknown): Section {
  return typeof value === 'object' && value !== null ? { ...value } : {};
}

function asText(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
