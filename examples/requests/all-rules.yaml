# The three rules in one file. It takes the place of policy.yaml and of the labels in compose.yaml.

# 1. client may GET what is below /public/, and nothing else.
- labels: [name=requests-public]
  endpointSelector:
    matchLabels: { com.docker.compose.project: requests, com.docker.compose.service: site }
  ingress:
    - fromEndpoints:
        - matchLabels: { com.docker.compose.project: requests, com.docker.compose.service: client }
      toPorts:
        - ports: [{ port: '80', protocol: TCP }]
          rules:
            http: [{ method: GET, path: '/public/.*' }]

# 2. service1 may produce to topic1, and service2 may consume from it.
- labels: [name=requests-topic]
  endpointSelector:
    matchLabels: { com.docker.compose.project: requests, com.docker.compose.service: kafka }
  ingress:
    - fromEndpoints:
        - matchLabels: { com.docker.compose.project: requests, com.docker.compose.service: service1 }
      toPorts:
        - ports: [{ port: '9092', protocol: TCP }]
          rules:
            kafka: [{ role: produce, topic: topic1 }]
    - fromEndpoints:
        - matchLabels: { com.docker.compose.project: requests, com.docker.compose.service: service2 }
      toPorts:
        - ports: [{ port: '9092', protocol: TCP }]
          rules:
            kafka: [{ role: consume, topic: topic1 }]

# 3. Every call of the service api needs a header X-Token with a number.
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
