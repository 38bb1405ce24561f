/** Names the labels that work only on a weir network. */
const DRIVER_KEYS = ['weir.service', 'weir.publish'];

export function needsDriver(key: string): boolean {
  return DRIVER_KEYS.includes(key);
}

/** Returns the advice for a container that has such labels, and whose endpoints are all on bridges. */
export function driverAdvice(
  labels: Record<string, string>,
  endpoints: readonly { port?: unknown }[],
): string[] {
  const keys = Object.keys(labels).filter(needsDriver);
  if (keys.length === 0 || endpoints.some(({ port }) => port === undefined)) return [];
  return [`${keys.join(' and ')} cannot work on a bridge; \`weir adopt\` moves it to a weir network`];
}
