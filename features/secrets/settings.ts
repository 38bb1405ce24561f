/**
 * The agent's settings for TLS interception. When weir's proxy intercepts a container's connection, the proxy verifies
 * the real server (the "upstream") itself. With `upstream-ca`, it also accepts servers of a private CA.
 */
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
