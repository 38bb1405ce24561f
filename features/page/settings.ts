/** The agent's settings for the permanent web page. */
import {
  cidr,
  defineSettings,
  invalid,
  listenAddress,
  listOf,
  optional,
  type Reader,
  setting,
  type ValuesOf,
  address,
} from '../../base/feature/index.ts';

const URL_LENGTH = 200;
/** Matches a prefix that starts with one of the server's own paths, so that it could not tell whether it was stripped. */
const OWN_PATH = /^\/(v1|session|login|logout|index\.html|app\.js|style\.css|licenses\.txt)\//;

/** Returns the URL with a slash at its end. The errors do not quote the text, which may contain a password. */
const pageUrl: Reader<string> = (text) => {
  const hint = 'write https://weir.example.com or https://example.com/weir';
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:\/\/[\w.:[\]-]+$/.test(url.origin))
    throw invalid('is not an http or https URL', hint);
  if (url.href !== url.origin + url.pathname)
    throw invalid('must not have a user, a query or a fragment', hint);
  const prefix = url.pathname.replace(/\/?$/, '/');
  if (!/^(\/[\w.~-]+)*\/$/.test(prefix))
    throw invalid('can have only letters, digits and . _ ~ - in its path', hint);
  if (OWN_PATH.test(prefix))
    throw invalid(`cannot have the path ${prefix}, which the page uses itself`, hint);
  if (url.href.length > URL_LENGTH) throw invalid(`is longer than ${URL_LENGTH} characters`);
  return url.origin + prefix;
};

const proxy: Reader<string> = (text) => {
  const value = text.includes('/') ? cidr(text) : address(text);
  if (value.endsWith('/0'))
    throw invalid(
      `"${text}" would let every client choose its address`,
      "write the proxy's address or subnet",
    );
  return value;
};

const PAGE = {
  pageListen: setting(
    '<address:port>',
    'serve the web page there permanently, once `weir ui password` has set a password',
    '',
    optional(listenAddress),
  ),
  pageUrl: setting(
    '<url>',
    'URL under which users open the web page, with its path prefix; notifications link to it',
    '',
    optional(pageUrl),
  ),
  pageProxies: setting(
    '<list>',
    'addresses or subnets of the reverse proxies whose X-Forwarded-For names the client of the web page',
    '',
    listOf(proxy),
  ),
};

export interface PageConfig extends ValuesOf<typeof PAGE> {}

export const pageSettings = defineSettings<PageConfig>({ 'The web page': PAGE });
