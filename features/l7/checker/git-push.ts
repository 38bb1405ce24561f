/**
 * Lists what a git push over HTTP changes, so that rules can allow pushes to some branches only. The result is a list
 * of operations: `push REF`, `delete REF` and `option NAME`. For anything doubtful it throws `Unreadable`, which denies
 * the request.
 *
 * The body (see gitprotocol-pack) is a series of packets, each with its length in four hex digits, and `0000` ends a
 * list. The commands come first, then the push options. The pack comes last, and is not read, so the start of the body
 * is enough:
 *
 *     0085<old id> <new id> refs/heads/main\0 report-status push-options
 *     0000
 *     000bci.skip
 *     0000
 *     PACK…
 */
// past the index: the checker's process loads as little as it can
import { operation } from '../../../policy/requests/operations.ts';
import { Unreadable } from './unreadable.ts';

const LENGTH = 4;
const COMMAND = /^(?:[\da-f]{40} (?<sha1>[\da-f]{40})|[\da-f]{64} (?<sha256>[\da-f]{64})) (?<ref>[^\0]*)/;
const SHALLOW = /^shallow (?:[\da-f]{40}|[\da-f]{64})$/;
/** Matches the refs that git-check-ref-format refuses. A lax server could read such a name as another one. */
const BAD_REF = /^(?!refs\/)|\.\.|\/\/|\/\.|[./]$|@\{|[^!-~\u0080-\uffff]|[~^:?*[\\\ufffd]/;
const TOO_LONG = 'has more refs or options than fit into its first 60 KiB';

/** Returns the packets from `start` up to the next `0000` without their line feeds, and the position after that. */
function readList(body: Buffer, start: number, isWhole: boolean): { lines: string[]; end: number } {
  const lines: string[] = [];
  for (let at = start; at + LENGTH <= body.length;) {
    const digits = body.toString('latin1', at, at + LENGTH);
    if (digits === '0000') return { lines, end: at + LENGTH };
    const length = /^[\da-f]{4}$/.test(digits) ? Number.parseInt(digits, 16) : 0;
    if (length <= LENGTH) throw new Unreadable("is not in git's format of packets");
    lines.push(body.toString('utf8', at + LENGTH, at + length).replace(/\n$/, ''));
    at += length;
  }
  throw new Unreadable(isWhole ? 'ends within a list of git' : TOO_LONG);
}

/** Returns the operation of one command, such as `push refs/heads/main`. A new ID of only zeros deletes the ref. */
function readCommand(line: string): string {
  if (line.startsWith('push-cert')) throw new Unreadable('is a signed push');
  const { sha1, sha256, ref } = COMMAND.exec(line)?.groups ?? {};
  if (ref === undefined) throw new Unreadable('has a line that is no command of a push');
  if (BAD_REF.test(ref)) throw new Unreadable('names a ref that git does not accept');
  return operation(/^0+$/.test(sha1 ?? sha256 ?? '') ? 'delete' : 'push', ref);
}

/**
 * Returns the push options (`git push -o`) as operations. Rules must see them, because an option can make a server
 * merge. They are read even if the client has not announced the capability `push-options`.
 */
function readOptions(body: Buffer, start: number, isWhole: boolean): string[] {
  const isEnd = isWhole && start === body.length;
  if (isEnd || body.toString('latin1', start, start + LENGTH) === 'PACK') return [];
  const names = readList(body, start, isWhole).lines.map((line) => line.split('=', 1).join(''));
  if (!names.every((name) => /^[\w.-]+$/.test(name)))
    throw new Unreadable('has an option without a plain name');
  return names.map((name) => operation('option', name));
}

/** Returns the operations of a push. `isWhole` says whether `body` is all of it. Throws Unreadable. */
export function readPush(body: Buffer, isWhole: boolean): string[] {
  const { lines, end } = readList(body, 0, isWhole);
  const commands = lines.filter((line) => !SHALLOW.test(line)).map(readCommand);
  if (commands.length > 0) return [...commands, ...readOptions(body, end, isWhole)];
  if (isWhole && end === body.length) return [];
  throw new Unreadable('has data, but no command of a push');
}
