# Every call of the service api needs a header X-Token with a number.
- labels: [name=requests-token]
  endpointSelector:
    matchLabels: { com.docker.compose.project: requests, com.docker.compose.service: api }
  ingress:
    - fromEndpoints: [{ matchLabels: { com.docker.compose.project: requests } }]
      toPorts:
        - ports: [{ port: '80', protocol: TCP }]
          rules:
            http:
              - headerMatches: [{ name: X-Token, regex: '[0-9]+' }]
