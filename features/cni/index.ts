/**
 * The network plugin for container runtimes other than Docker: CNI, and Podman's netavark. They run the program of
 * `relay.c`, which passes each call to the agent.
 *
 * Guarantees: a container gets its interface only with its labels, and its rules are in force before its first packet. A
 * call that fails changes nothing, and calls can be repeated. What a runtime does not remove goes with the container's
 * network namespace.
 */
export { Installer, requireAbsolutePaths } from './install/installer.ts';
