/**
 * Signs the certificates that weir's proxy shows to containers when it intercepts their TLS connections. Each is for
 * one server name, is signed by this host's CA, and has all extensions that strict clients require (RFC 5280).
 *
 * This file encodes them itself, because a container's DNS answer may wait for one, and the library that makes the CA's
 * certificate takes about fifteen times as long (docs/design/decisions.md).
 */
import {
  createHash,
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { isIP, isIPv4 } from 'node:net';
import { addressBytes, HostError } from '../../../base/core/index.ts';
import type { KeyPair, Validity } from '../../../cluster/index.ts';
import { der, elementsOf, id, TAG } from './der.ts';
import { pemOf } from './pem.ts';

const CURVE = 'prime256v1';
/** The size of a point of this curve, which is the last part of an encoded public key. */
const POINT_BYTES = 65;
const MAX_COMMON_NAME = 64;
/** The position of the subject among the signed fields of a certificate. */
const SUBJECT = 5;

const VERSION_3 = der(TAG.explicit, der(TAG.integer, Buffer.of(2)));
const ECDSA_SHA256 = der(TAG.sequence, id('2a8648ce3d040302')); // 1.2.840.10045.4.3.2
const CRITICAL = der(TAG.boolean, Buffer.of(0xff));
const ID = {
  commonName: id('550403'), // 2.5.4.3
  organization: id('55040a'), // 2.5.4.10
  keyUsage: id('551d0f'), // 2.5.29.15
  otherNames: id('551d11'), // 2.5.29.17
  constraints: id('551d13'), // 2.5.29.19
  authorityKey: id('551d23'), // 2.5.29.35
  purposes: id('551d25'), // 2.5.29.37
  server: id('2b06010505070301'), // 1.3.6.1.5.5.7.3.1
};
const NAME_TAG = { dns: TAG.implicit + 2, address: TAG.implicit + 7 };
/** The extensions that say: not a CA, a key only for signatures, and only for a TLS server. */
const USES = [
  extension(ID.constraints, der(TAG.sequence), CRITICAL),
  extension(ID.keyUsage, der(TAG.bits, Buffer.of(7, 0x80)), CRITICAL),
  extension(ID.purposes, der(TAG.sequence, ID.server)),
];

export class ServerIssuer {
  readonly #name: Buffer;
  readonly #key: KeyObject;
  /** The extension that identifies the root's key, by the SHA-1 hash of its public point. */
  readonly #authorityKey: Buffer;

  /** Throws HostError AUTHORITY_FAILED for a root that weir has not made. */
  constructor(root: KeyPair) {
    const { raw, publicKey } = new X509Certificate(root.certificate);
    if (publicKey.asymmetricKeyDetails?.namedCurve !== CURVE)
      throw new HostError('AUTHORITY_FAILED', 'the key of the certificate authority is not ECDSA with P-256');
    const point = publicKey.export({ type: 'spki', format: 'der' }).subarray(-POINT_BYTES);
    const digest = createHash('sha1').update(point).digest();
    this.#name = elementsOf(elementsOf(raw)[0]!)[SUBJECT]!;
    this.#key = createPrivateKey(root.key);
    this.#authorityKey = extension(ID.authorityKey, der(TAG.sequence, der(TAG.implicit, digest)));
  }

  /** Creates a key and a certificate for a DNS name or an address. */
  createPair(name: string, { notBefore, notAfter }: Validity): KeyPair {
    const { publicKey, privateKey } = generateKeyPairSync('ec', {
      namedCurve: CURVE,
      publicKeyEncoding: { type: 'spki', format: 'der' },
      privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
    });
    // A name that is too long for the common name is only in the alternative names, which is what clients check.
    const commonNames = name.length > MAX_COMMON_NAME ? [] : [attribute(ID.commonName, name)];

    const extensions = [
      ...USES,
      extension(ID.otherNames, der(TAG.sequence, generalName(name))),
      this.#authorityKey,
    ];
    const signed = der(
      TAG.sequence,
      VERSION_3,
      // The serial number. Its first byte keeps it positive.
      der(TAG.integer, Buffer.of(1), randomBytes(16)),
      ECDSA_SHA256,
      this.#name,
      der(TAG.sequence, time(notBefore), time(notAfter)),
      der(TAG.sequence, attribute(ID.organization, 'weir'), ...commonNames),
      publicKey,
      der(TAG.explicit + 3, der(TAG.sequence, ...extensions)),
    );
    // The first byte of a bit string is its number of unused bits.
    const signature = der(TAG.bits, Buffer.of(0), sign('sha256', signed, this.#key));
    return {
      certificate: pemOf(der(TAG.sequence, signed, ECDSA_SHA256, signature).toString('base64')),
      key: privateKey,
    };
  }
}

function extension(type: Buffer, value: Buffer, ...flags: Buffer[]): Buffer {
  return der(TAG.sequence, type, ...flags, der(TAG.octets, value));
}

function generalName(name: string): Buffer {
  if (isIP(name) === 0) return der(NAME_TAG.dns, Buffer.from(name));
  return der(NAME_TAG.address, addressBytes(name).subarray(isIPv4(name) ? -4 : 0));
}

function attribute(type: Buffer, text: string): Buffer {
  return der(TAG.set, der(TAG.sequence, type, der(TAG.text, Buffer.from(text))));
}

/** Encodes a time. RFC 5280 requires two-digit years (UTCTime) before 2050. */
function time(date: Date): Buffer {
  const digits = date.toISOString().replaceAll(/[-:T]|\.\d+/g, '');
  return date.getUTCFullYear() < 2050
    ? der(TAG.shortTime, Buffer.from(digits.slice(2)))
    : der(TAG.time, Buffer.from(digits));
}
