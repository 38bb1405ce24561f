import { existsSync } from 'node:fs';

/** The compiler that scripts/build uses. */
export const CLANG = existsSync('/usr/bin/clang-14') ? 'clang-14' : 'clang';

/** The peer whose build the default run loads as well. So that run always has the compiler of a release, and a newer one. */
export const OTHER_CLANG = CLANG === 'clang-14' ? 'clang-19' : 'clang-14';
