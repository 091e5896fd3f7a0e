- name: changed
  flags:
  - --service-account-max-token-expiration=1h
  - --service-account-jwks-uri=https://keys.example.com/jwks
  - --enable-garbage-collector=false
  - --allow-privileged=false
  - --advertise-address=192.0.2.77
  - --min-request-timeout=1
  - --profiling=false
  - --disable-http2-serving
  - --tls-min-version=VersionTLS13
  steps:
  - {do: POST /api/v1/namespaces/default/serviceaccounts, body: {metadata: {name: a}}}
  - do: POST /api/v1/namespaces/default/serviceaccounts/a/token
    body: {spec: {expirationSeconds: 86400}}
    has: ['"expirationSeconds":3600', requested expiration of 86400 seconds shortened to 3600 seconds]
  - {do: GET /.well-known/openid-configuration, has: ['"jwks_uri":"https://keys.example.com/jwks"']}
  - {do: DELETE /api/v1/namespaces/default/serviceaccounts/a, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Foreground}}
  - {do: GET /api/v1/namespaces/default/serviceaccounts/a, code: 404}
  - {do: POST /api/v1/namespaces/default/configmaps, body: {metadata: {name: c, finalizers: [orphan]}}}
  - {do: DELETE /api/v1/namespaces/default/configmaps/c, body: {apiVersion: v1, kind: DeleteOptions, propagationPolicy: Background}}
  - {do: GET /api/v1/namespaces/default/configmaps/c, has: ['"finalizers":["orphan"]']}
  - do: POST /api/v1/namespaces/default/pods
    body: {metadata: {name: p}, spec: {containers: [{name: c, image: i, securityContext: {privileged: true}}]}}
    code: 422
    has: ["spec.containers[0].securityContext.privileged: Forbidden: disallowed by cluster policy"]
  - {do: GET /api/v1/namespaces/default/endpoints/kubernetes, has: [192.0.2.77]}
  - {do: "GET /api/v1/secrets?watch=true"}
  - {do: GET /debug/pprof/goroutine, code: 404}

- name: compaction interval
  flags: [--etcd-compaction-interval=1s, --watch-cache=false]
  steps:
  - {do: POST /api/v1/namespaces/default/configmaps, body: {metadata: {name: a}}}
  - {do: "GET /api/v1/namespaces/default/configmaps?resourceVersion=2&resourceVersionMatch=Exact", code: 410, has: [too old]}
