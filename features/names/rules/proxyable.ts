/** Says which names can be reached through a company's HTTP proxy at all. proxied-names.ts decides the rest. */

const LOCAL_DOMAINS = ['localhost', 'weir'];
/** Matches a name with a dot that the proxy cannot read as an address, as it would `10.0.0.1` or `0x7f.0x1`. */
const SERVER_NAME = /^([-\w]+\.)+(?!(\d+|0x[\da-f]*)$)[-\w]+$/;

/** `directDomains` are excepted, each with the names below it. `*` stands for all names. */
export function isProxyable(name: string, directDomains: readonly string[]): boolean {
  const isBelow = (domain: string): boolean => domain === '*' || `.${name}`.endsWith(`.${domain}`);
  return SERVER_NAME.test(name) && !LOCAL_DOMAINS.some(isBelow) && !directDomains.some(isBelow);
}
