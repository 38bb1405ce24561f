/**
 * `weir block import` sends all its files to the agent in one request body, with their sizes in the parameter `files`.
 * This splits the body into those files again. They cannot be parsed as one text, because each has its own format and
 * encoding, and may lack a final newline.
 */
import { badRequest } from '../../../base/core/index.ts';
import type { ListSource } from './list.ts';

/**
 * `files` has BYTES:NAME for each file. Read the results in their order, because they share the stream. Throws
 * UserError REQUEST_INVALID, also while they are read: if the sizes do not add up to that of the body.
 */
export function splitFiles(body: AsyncIterator<Buffer>, files: readonly string[]): ListSource[] {
  let rest: Buffer = Buffer.alloc(0);
  const hasMore = async (): Promise<boolean> => {
    while (rest.length === 0) {
      const next = await body.next();
      if (next.done === true) return false;
      rest = next.value;
    }
    return true;
  };
  async function* take(bytes: number, isLast: boolean): AsyncGenerator<Buffer> {
    for (let left = bytes; left > 0;) {
      if (!(await hasMore())) throw badRequest('the body is shorter than the sizes in files');
      const chunk = rest.subarray(0, left);
      [rest, left] = [rest.subarray(chunk.length), left - chunk.length];
      yield chunk;
    }
    if (isLast && (await hasMore())) throw badRequest('the body is longer than the sizes in files');
  }
  return files.map((text, at) => {
    const [, bytes, name] = /^(\d{1,10}):(.+)$/s.exec(text) ?? [];
    if (name === undefined) throw badRequest('each value of files must be BYTES:NAME');
    return { name, chunks: take(Number(bytes), at === files.length - 1) };
  });
}
