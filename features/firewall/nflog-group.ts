/**
 * The host firewall's nftables rules log the packets that they drop, or would drop in audit mode, to this NFLOG group.
 * The agent reads the group, so that `weir observe` can show them. The log prefix is `drop RULE` or `audit RULE`, where
 * RULE is the number of the denying rule, or 0 if no rule has allowed the packet.
 */
export const NFLOG_GROUP = 30_565;
