/**
 * Extracts PEM certificates from files that users, images and the host supply, such as a company's CA certificate.
 * People and tools save these with other text around them, indented, or in UTF-16, so this file accepts all that, and
 * returns each certificate in the standard form.
 */

const BLOCK = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([^-]*)/g;

/**
 * Returns each certificate as PEM in the usual form, without checking it. Ignores keys and other text, and accepts any
 * line ends, indentation and UTF-16.
 */
export function certificatesIn(content: Buffer): string[] {
  // Removing zero bytes turns UTF-16 into ASCII. The next line also removes `\n` written as two characters, as in JSON.
  const text = content.toString('latin1').replaceAll('\0', '');
  return [...text.matchAll(BLOCK)].map(([, body = '']) => pemOf(body.replace(/\\[rn]|\s/g, '')));
}

export function pemOf(base64: string): string {
  const lines = base64.match(/.{1,64}/g) ?? [];
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`;
}

export function certificateBytes(certificate: string): Buffer {
  return Buffer.from(certificate.replace(/-----[^-]+-----/g, ''), 'base64');
}
