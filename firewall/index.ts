/** The firewall of the host: rules on its ports, whichever process or container has them. */
export {};
