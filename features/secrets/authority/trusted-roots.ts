/** The authorities from which the certificates of servers must come: those of the host, and of `upstream-ca`. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { UserError } from '../../../base/core/index.ts';
import { certificateBytes, certificatesIn } from './pem.ts';
import { ROOT_NAME } from './root.ts';

/** The first one that exists counts. scripts/plugin-build links their folders to those of the host. */
export const HOST_ROOTS = [
  '/etc/ssl/certs/ca-certificates.crt', // Debian, Ubuntu, Alpine, Arch
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem', // Red Hat, Fedora
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/var/lib/ca-certificates/ca-bundle.pem', // SUSE
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
];
const DER_SEQUENCE = 0x30;

/** Returns the roots of the host as PEM, or those of Node.js if it has no such file. */
export function readHostRoots(files: readonly string[]): string {
  const file = files.find((path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true);
  const content =
    file === undefined
      ? Buffer.from(process.getBuiltinModule('node:tls').rootCertificates.join('\n'))
      : readFileSync(file);
  // If an administrator has added weir's root to the host, it must not stay in the bundle after a rotation.
  return certificatesIn(content)
    .filter((certificate) => !certificateBytes(certificate).includes(ROOT_NAME))
    .join('');
}

/** Returns only the certificates of a PEM or DER file, as PEM. Throws UserError CONFIG_INVALID. */
export function readUpstreamRoots(file: string): string {
  const content = readUpstreamFile(file);
  const found: (string | Buffer)[] = certificatesIn(content);
  if (found.length === 0 && content[0] === DER_SEQUENCE) found.push(content);
  if (found.length === 0) throw invalid(`${file} contains no certificate`);
  return found
    .map((certificate, index) => {
      try {
        return new X509Certificate(certificate).toString();
      } catch {
        throw invalid(`certificate ${index + 1} in ${file} is damaged`);
      }
    })
    .join('');
}

/** Throws UserError CONFIG_INVALID if no chain of these certificates ends at a root, so that they let no server pass. */
export function requireRoot(file: string, upstream: string, hostRoots: string): void {
  const parse = (pem: string): X509Certificate[] =>
    certificatesIn(Buffer.from(pem)).map((each) => new X509Certificate(each));
  const own = parse(upstream);
  if (own.some(({ subject, issuer }) => subject === issuer)) return;
  if (parse(hostRoots).some((root) => own.some((each) => each.checkIssued(root)))) return;
  const issuer = own.at(-1)?.issuer.replaceAll('\n', ', ');
  throw new UserError(
    'CONFIG_INVALID',
    `--upstream-ca: ${file} contains no root certificate, and so has no effect`,
    {
      hint: `add the certificate of ${issuer}, and of each authority above it`,
    },
  );
}

function readUpstreamFile(file: string): Buffer {
  try {
    if (statSync(file).isFile()) return readFileSync(file);
  } catch (cause) {
    throw invalid(`cannot read ${file}`, cause);
  }
  throw invalid(`${file} is not a file`);
}

function invalid(message: string, cause?: unknown): UserError {
  const hint = 'name a file with the certificates of authorities, from "-----BEGIN CERTIFICATE-----" on';
  return new UserError('CONFIG_INVALID', `--upstream-ca: ${message}`, { cause, hint });
}

/** Returns a text that changes when one of the files does. */
export function filesVersion(files: readonly string[]): string {
  return files
    .map((file) => {
      try {
        const { ino, size, ctimeMs } = statSync(file);
        return `${ino} ${size} ${ctimeMs}`;
      } catch {
        return '';
      }
    })
    .join();
}
