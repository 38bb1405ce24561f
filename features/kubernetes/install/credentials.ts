/** Takes the credentials of a request, and turns them into a kubeconfig that names no other file. */
import { X509Certificate } from 'node:crypto';
import { type api, UserError } from '../../../base/core/index.ts';
import { type Credentials, readKubeconfig } from '../client/kubeconfig.ts';

/** Throws UserError KUBECONFIG_INVALID. */
export function credentialsIn({
  kubeconfig,
  server = '',
  ca = '',
  token = '',
}: api.KubernetesInstallRequest): Credentials {
  if (kubeconfig !== undefined) return readKubeconfig(kubeconfig);
  const url = URL.canParse(server) ? new URL(server) : undefined;
  if (url?.protocol !== 'https:' || url.username + url.password + url.search + url.hash !== '')
    throw invalid('--server is no plain https:// URL', 'write one such as https://192.0.2.1:6443');
  if (!isCertificate(ca)) throw invalid('--ca-file has no certificate', 'give a PEM file such as ca.crt');
  if (!/^[!-~]+$/.test(token.trim())) throw invalid('--token-file has no token', 'give a file with one line');
  return { server: url, tls: { ca: Buffer.from(ca) }, token: token.trim() };
}

export function formatKubeconfig({ server, tls, token }: Credentials): string {
  const name = 'weir';
  const cluster = {
    server: server.href.replace(/\/$/, ''),
    'certificate-authority-data': tls.ca?.toString('base64'),
    'tls-server-name': tls.servername,
  };
  const user = {
    token,
    'client-certificate-data': tls.cert?.toString('base64'),
    'client-key-data': tls.key?.toString('base64'),
  };
  const kubeconfig = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': name,
    contexts: [{ name, context: { cluster: name, user: name } }],
    clusters: [{ name, cluster }],
    users: [{ name, user }],
  };
  return `${JSON.stringify(kubeconfig, undefined, 2)}\n`;
}

function isCertificate(text: string): boolean {
  try {
    return new X509Certificate(text).raw.length > 0;
  } catch {
    return false;
  }
}

function invalid(message: string, hint: string): UserError {
  return new UserError('KUBECONFIG_INVALID', message, { hint });
}
