/** Floating addresses: addresses of services in the LAN, and the hosts that announce them. */
export {};
