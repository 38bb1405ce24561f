/** Packs text files as .tar.gz, without a program that the host may lack. */
import { gzipSync } from 'node:zlib';

const BLOCK = 512;

/** Names have at most 100 bytes. Only their owner can read the unpacked files. */
export function buildArchive(files: readonly { name: string; text: string }[], time: Date): Buffer {
  const blocks = files.flatMap(({ name, text }) => {
    const content = Buffer.from(text);
    return [tarHeader(name, content.length, time), content, Buffer.alloc(-content.length & (BLOCK - 1))];
  });
  return gzipSync(Buffer.concat([...blocks, Buffer.alloc(2 * BLOCK)]));
}

/** Returns a header in the ustar format of POSIX. */
function tarHeader(name: string, size: number, time: Date): Buffer {
  const header = Buffer.alloc(BLOCK);
  const octal = (value: number, offset: number, digits: number): number =>
    header.write(`${value.toString(8).padStart(digits, '0')}\0`, offset);
  header.write(name, 0, 100);
  octal(0o600, 100, 7);
  octal(0, 108, 7); // user
  octal(0, 116, 7); // group
  octal(size, 124, 11);
  octal(Math.floor(time.getTime() / 1000), 136, 11);
  header.fill(' ', 148, 156); // counts as spaces in the checksum
  header.write('0', 156); // a regular file
  header.write('ustar\u000000', 257);
  const checksum = header.reduce((sum, byte) => sum + byte, 0);
  octal(checksum, 148, 6);
  return header;
}
