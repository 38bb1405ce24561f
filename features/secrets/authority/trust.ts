/**
 * How a container trusts the CA: a folder that it mounts, and variables that point its programs there. No file of the
 * image is hidden, so that its package manager can still write them.
 */
import { buildJavaStore } from './java-store.ts';

/** Where containers mount the folder. */
export const TRUST_TARGET = '/run/weir/ca';
const BUNDLE = `${TRUST_TARGET}/bundle.crt`;

export const TRUST_VARIABLES: Readonly<Record<string, string>> = {
  SSL_CERT_FILE: BUNDLE,
  CURL_CA_BUNDLE: BUNDLE,
  REQUESTS_CA_BUNDLE: BUNDLE,
  GIT_SSL_CAINFO: BUNDLE,
  CARGO_HTTP_CAINFO: BUNDLE,
  NODE_EXTRA_CA_CERTS: BUNDLE,
  GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: BUNDLE,
  JAVA_TOOL_OPTIONS: `-Djavax.net.ssl.trustStore=${TRUST_TARGET}/bundle.p12`,
  APT_CONFIG: `${TRUST_TARGET}/apt.conf`,
  SYSTEM_WGETRC: `${TRUST_TARGET}/wgetrc`,
};

/** Returns the files of the folder by name. The CA is last in the bundle, so a rotation changes no byte of the roots. */
export function buildTrustFiles(roots: string, own: string): Record<string, string | Buffer> {
  const variables = Object.entries(TRUST_VARIABLES).map(([name, value]) => `${name}=${value}\n`);
  return {
    'ca.crt': own,
    'bundle.p12': buildJavaStore(roots + own),
    'apt.conf': `Acquire::https::CAInfo "${BUNDLE}";\n`,
    wgetrc: `ca_certificate = ${BUNDLE}\n`,
    env: variables.join(''),
    'bundle.crt': roots + own, // last, because Docker's start waits for it
  };
}
