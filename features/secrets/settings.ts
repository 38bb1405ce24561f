/** The settings of the certificate authority. */
import { defineSettings, directory, optional, setting, type ValuesOf } from '../../base/feature/index.ts';

const AUTHORITY = {
  upstreamCa: setting(
    '<path>',
    "file with CA certificates that TLS interception trusts for servers, besides the host's trusted roots",
    '',
    optional(directory),
  ),
};

export interface AuthorityConfig extends ValuesOf<typeof AUTHORITY> {}

export const authoritySettings = defineSettings<AuthorityConfig>({ 'TLS interception': AUTHORITY });
