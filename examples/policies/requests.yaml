# The web containers may read public pages. Every other call needs a numeric token.
- labels: [name=requests]
  endpointSelector: { matchLabels: { app: api } }
  ingress:
    - fromEndpoints: [{ matchLabels: { app: web } }]
      toPorts:
        - ports: [{ port: 80, protocol: TCP }]
          rules:
            http:
              - { method: GET, path: '/public/.*' }
              - headerMatches: [{ name: X-Token, regex: '[0-9]+' }]

# service1 may produce to topic1, and service2 may consume from it.
- labels: [name=requests]
  endpointSelector: { matchLabels: { app: kafka } }
  ingress:
    - fromEndpoints: [{ matchLabels: { app: service1 } }]
      toPorts:
        - ports: [{ port: 9092, protocol: TCP }]
          rules: { kafka: [{ role: produce, topic: topic1 }] }
    - fromEndpoints: [{ matchLabels: { app: service2 } }]
      toPorts:
        - ports: [{ port: 9092, protocol: TCP }]
          rules: { kafka: [{ role: consume, topic: topic1 }] }

# The gateway accepts TLS handshakes for the sites below example.com only.
- labels: [name=requests]
  endpointSelector: { matchLabels: { app: gateway } }
  ingress:
    - fromEntities: [world]
      toPorts:
        - ports: [{ port: 443 }]
          serverNames: ['*.example.com']
