import { existsSync } from 'node:fs';

/** The compiler that scripts/build uses. */
export const CLANG = existsSync('/usr/bin/clang-14') ? 'clang-14' : 'clang';
