/**
 * Reads a database of bbolt, the format in which dockerd stores its networks. dockerd locks the file, so no library can
 * open it meanwhile. A search for text is not enough where the current state matters: free pages keep deleted records.
 *
 * The file is a tree of pages. A transaction writes new pages, and then one of the two first ones, the "meta" pages, with
 * the new root. So the tree of the newer meta page is whole, unless further transactions reuse its pages during the read.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';

const MAGIC = 0xed0c_daed;
/** The sizes of a page's header, of an element in it, and of a bucket's header. */
const [HEADER, ELEMENT, BUCKET] = [16, 16, 16];
const PAGE = { flags: 8, count: 10 } as const;
const META = { magic: 16, pageSize: 24, root: 32, pages: 56, transaction: 64, end: 80 } as const;
const [BRANCH, LEAF] = [1, 2];
const ATTEMPTS = 20;

interface Meta {
  pageSize: number;
  root: number;
  pages: number;
  transaction: number;
}

/** The buffer is kept, because a new one for each read of several megabytes would cost more than the read. */
let buffer = Buffer.alloc(0);
/** The part of it that the last read has filled. */
let content = buffer;

function readNumber(bytes: Buffer, at: number): number {
  return bytes.readUIntLE(at, 6);
}

function readMetaAt(fd: number, position: number): Meta {
  const page = Buffer.alloc(META.end);
  readSync(fd, page, 0, page.length, position);
  if (page.readUInt32LE(META.magic) !== MAGIC) throw new Error('it is no database of bbolt');
  return {
    pageSize: page.readUInt32LE(META.pageSize),
    root: readNumber(page, META.root),
    pages: readNumber(page, META.pages),
    transaction: readNumber(page, META.transaction),
  };
}

function readMeta(fd: number): Meta {
  const first = readMetaAt(fd, 0);
  const second = readMetaAt(fd, first.pageSize);
  return first.transaction > second.transaction ? first : second;
}

/** Fills `content`, and returns its meta page. The pages of a transaction stay as they are until the next one has ended. */
function readSnapshot(path: string): Meta {
  const fd = openSync(path, 'r');
  try {
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const meta = readMeta(fd);
      const size = meta.pages * meta.pageSize;
      if (fstatSync(fd).size < size) throw new Error('it is cut short');
      if (buffer.length < size) buffer = Buffer.allocUnsafeSlow(size);
      content = buffer.subarray(0, size);
      readSync(fd, content, 0, size, 0);
      if (readMeta(fd).transaction === meta.transaction) return meta;
    }
    throw new Error('it changes all the time');
  } finally {
    closeSync(fd);
  }
}

/** Adds the keys and values below a page to `found`. */
function collect(page: Buffer, pageSize: number, found = new Map<string, Buffer>()): Map<string, Buffer> {
  const [flags, count] = [page.readUInt16LE(PAGE.flags), page.readUInt16LE(PAGE.count)];
  if (flags !== BRANCH && flags !== LEAF) throw new Error('it has a page of an unknown kind');
  for (let at = HEADER; at < HEADER + count * ELEMENT; at += ELEMENT) {
    if (flags === BRANCH) {
      collect(content.subarray(readNumber(page, at + 8) * pageSize), pageSize, found);
      continue;
    }
    // An element of a leaf has flags, the distance to its key, and the sizes of key and value.
    const key = at + page.readUInt32LE(at + 4);
    const value = key + page.readUInt32LE(at + 8);
    found.set(page.toString('latin1', key, value), page.subarray(value, value + page.readUInt32LE(at + 12)));
  }
  return found;
}

/** Returns the records of a bucket. The values are valid until the next call. Throws if the file cannot be read. */
export function readBucket(path: string, name: string): Map<string, Buffer> {
  const { pageSize, root } = readSnapshot(path);
  const bucket = collect(content.subarray(root * pageSize), pageSize).get(name);
  if (bucket === undefined) return new Map();
  // A small bucket has its only page behind its header.
  const page = readNumber(bucket, 0);
  return collect(page === 0 ? bucket.subarray(BUCKET) : content.subarray(page * pageSize), pageSize);
}
