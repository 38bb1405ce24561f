/**
 * The agent's settings for block lists, the source addresses whose packets the host drops: where to fetch CrowdSec's
 * bans, and whether to drop packets already in the network driver (XDP).
 */
import {
  defineSettings,
  directory,
  invalid,
  oneOf,
  optional,
  type Reader,
  type ValuesOf,
} from '../../base/feature/index.ts';

/** Returns the URL without a slash at its end. An error does not quote it, because it may contain a password. */
const apiUrl: Reader<string> = (text) => {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url !== undefined && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname)
    return url.href.replace(/\/+$/, '');
  throw invalid('this is not the URL of a local API', 'write http://127.0.0.1:8080');
};

const BLOCK = {
  crowdsecUrl: {
    placeholder: '<url>',
    help: "CrowdSec's local API, whose bans the host blocks, such as http://127.0.0.1:8080",
    fallback: '',
    read: optional(apiUrl),
  },
  crowdsecKeyFile: {
    placeholder: '<file>',
    help: 'file with the key from cscli bouncers add',
    fallback: '',
    read: optional(directory),
  },
  xdp: {
    placeholder: '<mode>',
    help: "on also drops packets of blocked sources in the network card's driver; or off",
    fallback: 'off',
    read: oneOf('off', 'on'),
  },
};

export interface BlockConfig extends ValuesOf<typeof BLOCK> {}

export const blockSettings = defineSettings<BlockConfig>({ 'Block lists': BLOCK }, checkCrowdsec);

function checkCrowdsec(config: BlockConfig): void {
  if ((config.crowdsecUrl === undefined) !== (config.crowdsecKeyFile === undefined))
    throw invalid(
      '--crowdsec-url and --crowdsec-key-file need each other',
      'add the other one, or remove both',
    );
}
