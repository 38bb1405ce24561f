/**
 * Makes the programs in a container trust weir's certificate authority (CA), without which they would refuse the TLS
 * connections that weir's proxy intercepts. This file builds the contents of a folder that the container mounts, and
 * the environment variables that point programs such as curl, Java and apt there. The main file is the bundle, which
 * has all trusted CA certificates. No file of the image is hidden, so that its package manager can still write them.
 */
import { der, id, TAG } from './der.ts';
import { certificateBytes, certificatesIn } from './pem.ts';

/** Where containers mount the folder. */
export const TRUST_TARGET = '/run/weir/ca';

/** Returns the variables that point programs to the bundle. `folder` is the path of the files inside the container. */
export function trustVariables(folder = TRUST_TARGET): Record<string, string> {
  const bundle = `${folder}/bundle.crt`;
  return {
    SSL_CERT_FILE: bundle,
    CURL_CA_BUNDLE: bundle,
    REQUESTS_CA_BUNDLE: bundle,
    GIT_SSL_CAINFO: bundle,
    CARGO_HTTP_CAINFO: bundle,
    MAMBA_SSL_VERIFY: bundle,
    NODE_EXTRA_CA_CERTS: bundle,
    GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: bundle,
    JAVA_TOOL_OPTIONS: `-Djavax.net.ssl.trustStore=${folder}/bundle.p12`,
    APT_CONFIG: `${folder}/apt.conf`,
    SYSTEM_WGETRC: `${folder}/wgetrc`,
  };
}

/**
 * Returns the files of a folder by name. `own` is the PEM of weir's CA, and `roots` that of all other trusted CAs.
 * weir's CA is last in the bundle, so a rotation changes no byte of the roots.
 */
export function buildTrustFiles(
  roots: string,
  own: string,
  folder = TRUST_TARGET,
): Record<string, string | Buffer> {
  const variables = Object.entries(trustVariables(folder)).map(([name, value]) => `${name}=${value}\n`);
  return {
    'ca.crt': own,
    'bundle.p12': buildJavaStore(roots + own),
    'apt.conf': `Acquire::https::CAInfo "${folder}/bundle.crt";\n`,
    wgetrc: `ca_certificate = ${folder}/bundle.crt\n`,
    // The recipe @npm uses the first file, and @github-npm the second, with which npmjs.org gets no wrong token.
    npmrc: npmToken('registry.npmjs.org') + npmToken('npm.pkg.github.com'),
    'github.npmrc': npmToken('npm.pkg.github.com'),
    env: variables.join(''),
    'bundle.crt': roots + own, // This is written last, because Docker's start waits for it.
  };
}

function npmToken(registry: string): string {
  return `//${registry}/:_authToken=set-by-weir\n`;
}

const VERSION = der(TAG.integer, Buffer.of(3));
const DATA = id('2a864886f70d010701'); // 1.2.840.113549.1.7.1
const CERTIFICATE_BAG = id('2a864886f70d010c0a0103'); // 1.2.840.113549.1.12.10.1.3
const X509 = id('2a864886f70d01091601'); // 1.2.840.113549.1.9.22.1
const TRUSTED_USAGE = id('6086480186f966adca7b0101'); // 2.16.840.1.113894.746875.1.1
const ANY_USAGE = id('551d2500'); // 2.5.29.37.0
/** The attribute that marks a certificate as trusted. Java ignores one without it. */
const TRUSTED = der(TAG.set, der(TAG.sequence, TRUSTED_USAGE, der(TAG.set, ANY_USAGE)));

/** Writes a trust store for Java, which reads no PEM: PKCS #12 (RFC 7292) without encryption and without a password. */
export function buildJavaStore(pem: string): Buffer {
  const bags = certificatesIn(Buffer.from(pem)).map((certificate) =>
    der(
      TAG.sequence,
      CERTIFICATE_BAG,
      der(TAG.explicit, typed(X509, certificateBytes(certificate))),
      TRUSTED,
    ),
  );
  const contents = der(TAG.sequence, typed(DATA, der(TAG.sequence, ...bags)));
  return der(TAG.sequence, VERSION, typed(DATA, contents));
}

/** Encodes bytes together with the identifier of their type, as PKCS #12 does for contents and for certificates. */
function typed(type: Buffer, content: Buffer): Buffer {
  return der(TAG.sequence, type, der(TAG.explicit, der(TAG.octets, content)));
}
