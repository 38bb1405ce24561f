# Settings of the weir agent. The keys are its options without the dashes; see `weir agent --help` or `man weir`.
# To apply changes: systemctl restart weir

# Container addresses on networks that are created without --subnet:
# cluster-cidr: 10.210.0.0/16

# Container labels that are part of the identity in policy rules (default: all labels except those of common tools):
# labels: "team app !build"

# Your own presets for weir.egress, as files NAME.txt:
# preset-dir: /etc/weir/presets

# Docker's API with the ports of weir networks, on /run/weir/docker.sock (on or off):
# docker-api-proxy: on

# Authorities that rules inside HTTPS accept for servers, besides the trusted roots of this host:
# upstream-ca: /etc/weir/company.crt

# A proxy through which containers reach the names that rules allow, a file with USER:PASSWORD, and exceptions:
# upstream-proxy: http://proxy.corp.example:3128
# upstream-proxy-credentials: /etc/weir/proxy-credentials
# upstream-proxy-exceptions: .corp.example, 10.0.0.0/8

# Log level (debug, info, warn or error):
# log-level: info

# Flows as JSON lines, the size of all their files in MB, and filters of `weir observe` (default: no file):
# flow-file: /var/log/weir/flows.jsonl
# flow-file-size: 100
# flow-file-filter: "--verdict DROPPED"

# For how many days the totals of connections are kept, and their size in MB:
# history-days: 30
# history-size: 100
