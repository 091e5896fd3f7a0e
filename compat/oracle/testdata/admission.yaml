# The cases of TestAdmission. admissionCase in admission_test.go describes their fields.
#
# Every case must match kube-apiserver, so none covers a known difference. docs/compatibility.md has those that users meet. The others:
#
#   - Validating admission sees a Job's default labels and a claim's phase. kube-apiserver sets them afterwards.
#   - A call fails if the webhook redirects to another host, port or scheme, or responds in protobuf. kube-apiserver accepts both.
#   - Except in tests, a MutatingAdmissionPolicy that matches another version of a built-in kind applies. kube-apiserver returns an error.
#   - If conversion fails, a GET or LIST returns 500 with the reason InternalError. kube-apiserver gives no reason.
#   - A PUT of a custom resource without a resourceVersion returns 422 before a webhook can add one. kube-apiserver accepts it then.
#   - If a webhook renames a Binding that is posted to bindings, the original pod is bound. kube-apiserver binds the renamed one.
#   - If several validating webhooks deny a request, the first in order is reported. kube-apiserver reports the fastest.
#   - A patch that changes nothing in a built-in object reinvokes no webhook. kube-apiserver may reinvoke.
#   - If a patch does not apply or decode, the error names the webhook. kube-apiserver's does not.
#   - A patch that changes apiVersion, or gives a custom resource another kind or a number as a label, returns 500.
#     kube-apiserver accepts it, or returns 422 for the kind.
#   - Beyond about 4 KiB of warnings, the last ones are dropped and counted. kube-apiserver cuts each to 256 characters.
#   - A denial with a code such as 700 returns 500. kube-apiserver returns that code.
#   - In an AdmissionReview, a Scale has managedFields for validating webhooks. A Binding, an Eviction and a TokenRequest have none.
#   - The review of a delete of a Namespace or a CRD lacks options.preconditions.uid.
#   - The review of a Namespace with generateName has request.namespace.
#   - A mutating webhook sees the times of a CSR's approval condition, and the defaults under spec in a status apply of a custom resource.

- name: delete-collection
  webhook: {resource: /v1/configmaps, operation: DELETE, keepLast: true}
  steps:
  - {method: POST, path: &maps /api/v1/namespaces/default/configmaps, body: {metadata: {name: $case-1, labels: &labels {case: $case}}}}
  - {method: POST, path: *maps, body: {metadata: {name: $case-2, labels: *labels}}}
  - {method: POST, path: *maps, body: {metadata: {name: $case-3, labels: *labels}}}
  - {method: DELETE, path: "/api/v1/namespaces/default/configmaps?labelSelector=case=$case"}
  - {method: GET, path: /api/v1/namespaces/default/configmaps/$case-2}
  - {method: GET, path: /api/v1/namespaces/default/configmaps/$case-3}

- name: requester-webhook
  webhook:
    mutating: true
    resource: &requests certificates.k8s.io/v1/certificatesigningrequests
    report: [spec.username, spec.groups]
    responses:
    - patch:
      - {op: add, path: /spec/username, value: other}
      - {op: add, path: /spec/groups, value: [others]}
      - {op: add, path: /spec/uid, value: other}
  compare: [spec.username, spec.groups, spec.uid]
  steps: &request
  - method: POST
    path: /apis/certificates.k8s.io/v1/certificatesigningrequests
    body: {metadata: &meta {name: $case, labels: *labels}, spec: {request: $csr, signerName: example.com/a, usages: [client auth]}}
- name: requester-policy
  policy:
    resource: *requests
    spec:
      reinvocationPolicy: IfNeeded
      mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/spec/username', value: 'other'}]"}}]
  compare: [spec.username]
  steps: *request

- name: upper-allowed
  webhook:
    resource: /v1/configmaps
    responses: [body: '{$type, "response": {"uid": "$uid", "Allowed": true}}']
  compare: [message]
  steps: &create [{method: POST, path: *maps, body: {metadata: *meta}}]
- name: upper-uid
  webhook: {resource: /v1/configmaps, responses: [body: '{$type, "response": {"UID": "$uid", "allowed": true}}']}
  steps: *create
- name: upper-response
  webhook: {resource: /v1/configmaps, responses: [body: '{$type, "Response": {"uid": "$uid", "allowed": true}}']}
  compare: [message]
  steps: *create
- name: lower-patch-type
  webhook:
    mutating: true
    resource: /v1/configmaps
    responses: [body: '{$type, "response": {"uid": "$uid", "allowed": true, "patch": "$patch", "patchtype": "JSONPatch"}}']
  compare: [message]
  steps: *create
- name: upper-patch
  webhook:
    mutating: true
    resource: /v1/configmaps
    responses:
    - body: '{$type, "response": {"uid": "$uid", "allowed": true, "Patch": "$patch", "PatchType": "JSONPatch"}}'
      patch: [{op: add, path: /data, value: {a: b}}]
  compare: [data]
  steps: *create
- name: malformed-content-type
  webhook: {resource: /v1/configmaps, responses: [header: {Content-Type: "json;;"}]}
  steps: *create
- name: unknown-content-type
  webhook: {resource: /v1/configmaps, responses: [header: {Content-Type: image/png}]}
  steps: *create
- name: beta-without-type
  webhook: {resource: /v1/configmaps, review: v1beta1, responses: [body: '{"response": {"allowed": true}}']}
  steps: *create
- name: beta-with-v1-response
  webhook: {resource: /v1/configmaps, review: v1beta1}
  steps: *create
- name: yaml
  webhook:
    resource: /v1/configmaps
    responses:
    - header: {Content-Type: application/yaml}
      body: "apiVersion: admission.k8s.io/v1\nkind: AdmissionReview\nresponse: {uid: '$uid', allowed: true}"
  steps: *create
- name: yaml-upper-allowed
  webhook:
    resource: /v1/configmaps
    responses: [body: "apiVersion: admission.k8s.io/v1\nkind: AdmissionReview\nresponse: {uid: '$uid', Allowed: true}"]
  steps: *create

- name: retry-429
  webhook: {resource: /v1/configmaps, responses: [{status: 429, header: {Retry-After: "0"}}, {}]}
  steps: *create
- name: retry-503
  webhook: {resource: /v1/configmaps, responses: [{status: 503, header: {Retry-After: "0"}}, {}]}
  steps: *create
- name: no-retry-without-header
  webhook: {resource: /v1/configmaps, responses: [{status: 429}, {}]}
  steps: *create
- name: no-retry-400
  webhook: {resource: /v1/configmaps, responses: [{status: 400, header: {Retry-After: "0"}}, {}]}
  steps: *create
- name: redirect-307
  webhook: {resource: /v1/configmaps, responses: [{status: 307, header: {Location: /$case/moved}}, {}]}
  steps: *create
- name: redirect-308
  webhook: {resource: /v1/configmaps, responses: [{status: 308, header: {Location: $url/$case/moved}}, {}]}
  steps: *create
- name: redirect-302-loses-the-body
  webhook: {resource: /v1/configmaps, responses: [{status: 302, header: {Location: /$case/moved}}, {}]}
  steps: *create

- name: authorizer-in-annotation
  policy:
    resource: /v1/configmaps
    spec: {auditAnnotations: [{key: k, valueExpression: &allowed "string(authorizer.path('/').check('get').allowed())"}]}
  compare: [message]
  steps: *create
- name: authorizer-in-variable-of-annotation
  policy:
    resource: /v1/configmaps
    spec:
      variables: [{name: a, expression: "string(authorizer.requestResource.check('get').allowed())"}]
      validations: [expression: "variables.a == 'true'"]
      auditAnnotations: [{key: k, valueExpression: variables.a}]
  compare: [message]
  steps: *create
- name: authorizer-in-variable-of-message
  policy:
    resource: /v1/configmaps
    spec:
      variables: [{name: a, expression: *allowed}]
      validations: [{expression: "variables.a != 'true'", message: fallback, messageExpression: variables.a}]
  compare: [message]
  steps: *create
- name: managed-fields-of-params
  policy:
    resource: /v1/configmaps
    paramRef: {name: $case, parameterNotFoundAction: Deny}
    spec:
      paramKind: {apiVersion: v1, kind: Secret}
      validations: [expression: "!has(params.metadata.managedFields)"]
  steps:
  - {method: POST, path: /api/v1/namespaces/default/secrets, body: {metadata: *meta}}
  - {method: POST, path: *maps, body: {metadata: *meta}, until: "201"}

- name: other-version-patch
  policy:
    resource: autoscaling/v2/horizontalpodautoscalers
    spec: &patchReplicas
      reinvocationPolicy: Never
      mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/spec/minReplicas', value: 2}]"}}]
  compare: [message, reason, spec.minReplicas]
  steps: &autoscalers
  - method: POST
    path: /apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers?dryRun=All
    body: &autoscaler {metadata: *meta, spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}}
  - {method: POST, path: "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers?dryRun=All", body: *autoscaler}
- name: other-version-ignored
  policy:
    resource: autoscaling/v1/horizontalpodautoscalers
    spec: {<<: *patchReplicas, failurePolicy: Ignore}
  compare: [spec.minReplicas]
  steps: *autoscalers
- name: other-version-apply
  policy:
    resource: autoscaling/v1/horizontalpodautoscalers
    spec:
      reinvocationPolicy: Never
      mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{spec: Object.spec{minReplicas: 2}}"}}]
  compare: [message, reason, spec.minReplicas]
  steps: *autoscalers
- name: other-group
  policy:
    resource: /v1/events
    spec:
      reinvocationPolicy: Never
      mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/reason', value: 'B'}]"}}]
  compare: [message]
  steps:
  - method: POST
    path: /apis/events.k8s.io/v1/namespaces/default/events
    body:
      metadata: *meta
      eventTime: "2020-01-01T00:00:00.000000Z"
      action: A
      reason: A
      type: Normal
      reportingController: example.com/a
      reportingInstance: a
      regarding: {kind: Pod, namespace: default, name: a}

- name: allocation-on-create
  webhook:
    mutating: true
    resource: /v1/services
    report: &allocated [spec.clusterIP, spec.ipFamilies, spec.healthCheckNodePort]
    responses: &annotate [patch: [{op: add, path: /metadata/annotations, value: {a: b}}]]
  steps:
  - &createService
    method: POST
    path: /api/v1/namespaces/default/services
    body: &service {metadata: *meta, spec: {type: LoadBalancer, externalTrafficPolicy: Local, ports: [port: 80]}}
- name: allocation-on-update
  webhook: {mutating: true, resource: /v1/services, operation: UPDATE, report: *allocated, responses: *annotate}
  steps: [*createService, {method: PUT, path: /api/v1/namespaces/default/services/$case, body: *service}]

- name: rename-eviction
  webhook: {mutating: true, resource: /v1/pods/eviction, responses: &rename [patch: [{op: add, path: /metadata/name, value: other}]]}
  compare: [message]
  steps:
  - &createPod {method: POST, path: /api/v1/namespaces/default/pods, body: {metadata: *meta, spec: {containers: [{name: a, image: a}]}}}
  - {method: POST, path: /api/v1/namespaces/default/pods/$case/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: *meta}}
- name: rename-binding
  webhook: {mutating: true, resource: /v1/pods/binding, responses: *rename}
  compare: [message]
  steps:
  - *createPod
  - {method: POST, path: /api/v1/namespaces/default/pods/$case/binding, body: {metadata: *meta, target: {name: a}}}
- name: generate-name-in-apply
  webhook:
    mutating: true
    resource: /v1/configmaps
    responses: [patch: [{op: add, path: /metadata/name, value: ""}, {op: add, path: /metadata/generateName, value: a-}]]
  compare: [message]
  steps:
  - method: PATCH
    path: /api/v1/namespaces/default/configmaps/$case?fieldManager=a
    type: application/apply-patch+yaml
    body: {apiVersion: v1, kind: ConfigMap, metadata: *meta}

# kube-apiserver learns of webhooks and policies in the order of their creation. The test runs the cases named ready-* first, so they
# must stay at the end of this file.
- name: ready-mutating-webhook
  webhook: {mutating: true, resource: /v1/configmaps, responses: [status: 500]}
  steps: [{method: POST, path: &dryRun "/api/v1/namespaces/default/configmaps?dryRun=All", body: {metadata: *meta}, until: "500"}]
- name: ready-validating-webhook
  webhook: {resource: /v1/configmaps, responses: [status: 500]}
  steps: [{method: POST, path: *dryRun, body: {metadata: *meta}, until: "500"}]
- name: ready-validating-policy
  policy: {resource: /v1/configmaps, spec: {validations: [expression: "false"]}}
  steps: [{method: POST, path: *dryRun, body: {metadata: *meta}, until: "422"}]
- name: ready-mutating-policy
  policy:
    resource: /v1/configmaps
    spec:
      reinvocationPolicy: Never
      mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{data: {'mutated': 'yes'}}"}}]
  compare: [data]
  steps: [{method: POST, path: *dryRun, body: {metadata: *meta}, until: mutated}]
