/**
 * To add a secret to a container's HTTPS requests, weir intercepts its TLS connections (features/secrets). That needs a
 * certificate authority (CA) that the container trusts, separate from the CA of the cluster. This file creates and
 * cross-signs the root certificates of that CA. Any software can be the client, so they have all extensions that strict
 * clients require: key identifiers, key usages and critical constraints.
 */
import 'reflect-metadata';
import type { webcrypto } from 'node:crypto';
import * as x509 from '@peculiar/x509';
import { ALGORITHM, importKey, keyText, newKeys, serialNumber } from './keys.ts';
import type { KeyPair } from './keys.ts';

export interface Validity {
  notBefore: Date;
  notAfter: Date;
}

interface Template extends Validity {
  subject: x509.Name;
  publicKey: webcrypto.CryptoKey | x509.PublicKey;
  extensions: x509.Extension[];
}

async function authorityExtensions(key: Template['publicKey']): Promise<x509.Extension[]> {
  return [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
    await x509.SubjectKeyIdentifierExtension.create(key),
  ];
}

/** A root certificate with its private key, which can sign other roots. */
export class RootIssuer {
  readonly #name: x509.Name;
  readonly #key: webcrypto.CryptoKey;
  readonly #keyIdentifier: x509.Extension;

  private constructor(name: x509.Name, key: webcrypto.CryptoKey, keyIdentifier: x509.Extension) {
    this.#name = name;
    this.#key = key;
    this.#keyIdentifier = keyIdentifier;
  }

  /** Creates a key and a self-signed certificate. */
  static async createRoot(name: string, validity: Validity): Promise<KeyPair> {
    const keys = await newKeys();
    const certificate = await x509.X509CertificateGenerator.createSelfSigned({
      name: [{ CN: [name] }],
      keys,
      signingAlgorithm: ALGORITHM,
      serialNumber: serialNumber(),
      ...validity,
      extensions: await authorityExtensions(keys.publicKey),
    });
    return { certificate: `${certificate.toString('pem')}\n`, key: `${await keyText(keys.privateKey)}\n` };
  }

  static async of(root: KeyPair): Promise<RootIssuer> {
    const { subjectName, publicKey } = new x509.X509Certificate(root.certificate);
    const keyIdentifier = await x509.AuthorityKeyIdentifierExtension.create(publicKey);
    return new RootIssuer(subjectName, await importKey(root.key), keyIdentifier);
  }

  /**
   * Returns a certificate with which clients that trust this authority also accept the certificates that `root` has
   * signed. `root` is the PEM certificate of another authority.
   */
  async crossSign(root: string): Promise<string> {
    const { subjectName: subject, publicKey, notBefore, notAfter } = new x509.X509Certificate(root);
    const extensions = await authorityExtensions(publicKey);
    return this.#sign({ subject, publicKey, notBefore, notAfter, extensions });
  }

  async #sign(template: Template): Promise<string> {
    const certificate = await x509.X509CertificateGenerator.create({
      ...template,
      issuer: this.#name,
      signingKey: this.#key,
      signingAlgorithm: ALGORITHM,
      serialNumber: serialNumber(),
      extensions: [...template.extensions, this.#keyIdentifier],
    });
    return `${certificate.toString('pem')}\n`;
  }
}
