/**
 * The interface names of Docker's bridges. The host firewall matches them to apply its rules to packets that other
 * machines send to containers there. It uses names, so that it also covers a bridge that Docker creates while the agent
 * is stopped. A trailing "+" matches any rest of the name.
 */
export const DOCKER_BRIDGES = ['docker0', 'docker_gwbridge', 'br-+'];

export function isDockerBridge(name: string): boolean {
  return DOCKER_BRIDGES.some((each) =>
    each.endsWith('+') ? name.startsWith(each.slice(0, -1)) : name === each,
  );
}
