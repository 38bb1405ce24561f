/**
 * Reads the SQLite database of another program, such as the one in which Podman keeps its containers' labels. It uses
 * the system's SQLite library, which takes the same locks as that program. The library is loaded on first use.
 */
import koffi from 'koffi';
import { HostError } from '../../core/index.ts';
import { bindAll, type Pointer } from '../ebpf/libbpf.ts';

const OPEN_READONLY = 1;
const CODE = { ok: 0, busy: 5, row: 100, done: 101 } as const;
/** SQLITE_TRANSIENT: the library copies a parameter. */
const COPY = -1;

const SQLITE = {
  sqlite3_open_v2: 'int sqlite3_open_v2(const char *path, void *database, int flags, const char *vfs)',
  sqlite3_prepare_v2:
    'int sqlite3_prepare_v2(void *database, const char *sql, int size, void *statement, void *tail)',
  sqlite3_bind_text: 'int sqlite3_bind_text(void *statement, int at, const char *text, int size, long free)',
  sqlite3_step: 'int sqlite3_step(void *statement)',
  sqlite3_column_text: 'const char *sqlite3_column_text(void *statement, int column)',
  sqlite3_errmsg: 'const char *sqlite3_errmsg(void *database)',
  sqlite3_finalize: 'int sqlite3_finalize(void *statement)',
  sqlite3_close: 'int sqlite3_close(void *database)',
} as const;

interface Sqlite {
  sqlite3_open_v2(path: string, database: Buffer, flags: number, vfs: null): number;
  sqlite3_prepare_v2(database: Pointer, sql: string, size: number, statement: Buffer, tail: null): number;
  sqlite3_bind_text(statement: Pointer, at: number, text: string, size: number, free: number): number;
  sqlite3_step(statement: Pointer): number;
  sqlite3_column_text(statement: Pointer, column: number): string | null;
  sqlite3_errmsg(database: Pointer): string;
  sqlite3_finalize(statement: Pointer): number;
  sqlite3_close(database: Pointer): number;
}

let opened: Sqlite | undefined;

/**
 * @error SQLITE_MISSING weir reads the labels of Podman's containers from Podman's SQLite database, and the library for
 * that, `libsqlite3.so.0`, is not installed. Run `apt-get install libsqlite3-0`.
 */
function library(): Sqlite {
  try {
    return (opened ??= bindAll<Sqlite>(koffi.load('libsqlite3.so.0'), SQLITE));
  } catch (cause) {
    throw new HostError('SQLITE_MISSING', 'libsqlite3.so.0 is not installed', {
      cause,
      hint: 'apt-get install libsqlite3-0',
    });
  }
}

/**
 * Returns the first column of a query's rows as text. Never waits: returns undefined while a writer has locked the file.
 * Throws HostError SQLITE_MISSING, or an error with SQLite's message.
 */
export function selectTexts(path: string, sql: string, ...parameters: string[]): string[] | undefined {
  const sqlite = library();
  const [database, statement] = [Buffer.alloc(8), Buffer.alloc(8)];
  const at = (pointer: Buffer): Pointer => pointer.readBigUInt64LE();
  try {
    let code = sqlite.sqlite3_open_v2(path, database, OPEN_READONLY, null);
    code ||= sqlite.sqlite3_prepare_v2(at(database), sql, -1, statement, null);
    for (const [index, text] of parameters.entries())
      code ||= sqlite.sqlite3_bind_text(at(statement), index + 1, text, -1, COPY);
    const rows: string[] = [];
    if (code === CODE.ok)
      while ((code = sqlite.sqlite3_step(at(statement))) === CODE.row)
        rows.push(sqlite.sqlite3_column_text(at(statement), 0) ?? '');
    if (code === CODE.done) return rows;
    if (code === CODE.busy) return undefined;
    throw new Error(`${path}: ${sqlite.sqlite3_errmsg(at(database))}`);
  } finally {
    sqlite.sqlite3_finalize(at(statement));
    sqlite.sqlite3_close(at(database));
  }
}
