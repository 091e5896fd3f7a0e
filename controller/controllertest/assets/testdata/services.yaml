- name: reserved addresses and added ranges
  flags: [--service-cluster-ip-range=10.0.0.0/30]
  steps:
  - {do: POST /apis/networking.k8s.io/v1/ipaddresses, body: {metadata: {name: 10.0.0.2}, spec: {parentRef: {group: example.com, resource: gateways, name: g}}}}
  - do: POST /api/v1/namespaces/default/services
    body: {metadata: {name: a}, spec: {clusterIP: 10.0.0.2, ports: [{port: 80}]}}
    code: 422
    has: [provided IP is already allocated]
  - {do: POST /apis/networking.k8s.io/v1/servicecidrs, body: {metadata: {name: more}, spec: {cidrs: [10.9.0.0/30]}}}
  - {do: POST /api/v1/namespaces/default/services, body: {metadata: {name: a}, spec: {clusterIP: 10.9.0.1, ports: [{port: 80}]}}}
  - {do: POST /api/v1/namespaces/default/services, body: {metadata: {name: b}, spec: {ports: [{port: 80}]}}, has: ['"clusterIP":"10.9.0.2"']}
  - {do: DELETE /apis/networking.k8s.io/v1/ipaddresses/10.0.0.2}
  - {do: POST /api/v1/namespaces/default/services, body: {metadata: {name: c}, spec: {ports: [{port: 80}]}}, has: ['"clusterIP":"10.0.0.2"']}
