# Known-good values; known.go describes the keys. Values keep pods schedulable, and omit what the server defaults, so that an
# operator that fights the defaults shows. The first matching type or rule applies.
types:
- type: ResourceRequirements
  has: [limits, requests]
  change: [limits, requests]
  values:
  - {requests: {cpu: 100m, memory: 512Mi}, limits: {cpu: "1", memory: 1Gi}}
  - {requests: {cpu: 200m, memory: 1Gi}, limits: {memory: 2Gi}}
- type: Toleration
  has: [key, operator, effect]
  change: [tolerationSeconds]
  values:
  - {key: example.test/alpha, operator: Exists, effect: NoSchedule}
  - {key: example.test/bravo, operator: Equal, value: bravo, effect: NoExecute, tolerationSeconds: 60}
- type: Affinity
  has: [nodeAffinity, podAntiAffinity]
  replace: true
  values:
  - nodeAffinity: &nodeAffinity
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 10, preference: {matchExpressions: [{key: example.test/alpha, operator: Exists}]}}
  - podAntiAffinity: &podAffinity
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 20, podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: &selector {matchLabels: {vary_a: alpha}}}}
- type: NodeAffinity # and the pod affinities, which have the same properties; only one of the values fits each
  has: [preferredDuringSchedulingIgnoredDuringExecution]
  replace: true
  values: [*nodeAffinity, *podAffinity]
- type: TopologySpreadConstraint
  has: [maxSkew, topologyKey]
  change: [maxSkew]
  values:
  - {maxSkew: 1, topologyKey: example.test/rack, whenUnsatisfiable: ScheduleAnyway, labelSelector: *selector}
  - {maxSkew: 2, topologyKey: example.test/room, whenUnsatisfiable: ScheduleAnyway, labelSelector: *selector}
- type: PodSecurityContext
  has: [fsGroup, runAsUser]
  replace: true
  change: [fsGroup, runAsUser, runAsGroup]
  values: [{runAsUser: 1234, fsGroup: 1234}, {runAsUser: 2345, runAsNonRoot: true}]
- type: SecurityContext
  has: [capabilities, runAsUser]
  replace: true
  change: [runAsUser, runAsGroup, readOnlyRootFilesystem]
  values: [{runAsUser: 1234, allowPrivilegeEscalation: false}, {runAsUser: 2345, capabilities: {drop: [ALL]}}]
- type: Probe
  has: [httpGet, periodSeconds]
  change: &timing [initialDelaySeconds, periodSeconds, timeoutSeconds, failureThreshold]
  values: [{httpGet: {port: 18080}}, {exec: {command: ["true"]}, periodSeconds: 7}]
- type: Probe # without a handler, which the operator adds
  has: [initialDelaySeconds, periodSeconds]
  change: *timing
  values: [{initialDelaySeconds: 3}, {periodSeconds: 7}]
- type: EnvVar
  has: [name, value, valueFrom]
  change: [value]
  values: [{name: VARY_A, value: alpha}, {name: VARY_B, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
- type: EnvFromSource
  has: [configMapRef, secretRef, prefix]
  change: [prefix]
  values: [{configMapRef: {name: vary-a, optional: true}}, {secretRef: {name: vary-b, optional: true}}]
- type: Volume
  has: [name, emptyDir, configMap]
  keep: true
  values: [{name: vary-a, configMap: {name: vary-a, optional: true}}, {name: vary-b, emptyDir: {}}]
- {type: VolumeSource, has: [emptyDir, configMap, secret], keep: true, values: [{emptyDir: {}}]}
- {type: EmptyDirVolumeSource, has: [medium, sizeLimit], change: [sizeLimit], values: [{}, {sizeLimit: 2Gi}]}
- {type: VolumeMount, has: [name, mountPath, subPath], change: [mountPath, readOnly]}
- {type: VolumeDevice, has: [name, devicePath], change: [devicePath]}
- type: Container
  has: [name, image, command, workingDir]
  keep: true
  change: [image, imagePullPolicy, env, envFrom, resources, ports, volumeMounts, securityContext, livenessProbe, readinessProbe]
  values: [&container {name: vary-a, image: "registry.invalid/alpha:1.0.0"}, {name: vary-b, image: "registry.invalid/bravo:1.0.0"}]
- type: ContainerPort
  has: [containerPort, protocol]
  keep: true
  change: [containerPort]
  values: [{name: vary-a, containerPort: 18081}, {name: vary-b, containerPort: 18082}]
- type: ServicePort
  has: [port, targetPort, protocol]
  keep: true
  change: [port, nodePort]
  values: [&port {name: vary-a, port: 18081}, {name: vary-b, port: 18082}]
- type: PodSpec
  has: [containers, restartPolicy]
  keep: true
  open: [affinity, imagePullSecrets, nodeSelector, priorityClassName, securityContext, terminationGracePeriodSeconds, tolerations]
  change: [containers, initContainers, volumes, topologySpreadConstraints, dnsPolicy, hostAliases, automountServiceAccountToken]
  values: [{containers: [*container]}]
- type: PersistentVolumeClaimSpec
  has: [accessModes, resources]
  keep: true
  change: [resources]
  values:
  - {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
  - {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}}
- type: ServiceSpec
  has: [ports, clusterIP, sessionAffinity]
  open: [type, sessionAffinity, publishNotReadyAddresses, externalTrafficPolicy]
  change: [ports, loadBalancerSourceRanges]
  values: [{ports: [*port]}]
- type: Service # any embedded object or template; its spec is recognized separately
  has: [metadata, spec]
  open: [metadata, spec]
  values: [{}]
- {type: ObjectMeta, has: [labels, annotations], keep: true, open: [labels, annotations], values: [{}]}
- type: LabelSelector
  has: [matchLabels, matchExpressions]
  keep: true
  guessed: true # it selects nothing
  values: [*selector, {matchExpressions: [{key: vary_b, operator: Exists}]}]
- type: DeploymentStrategy # and those of StatefulSets and DaemonSets
  has: [type, rollingUpdate]
  replace: true
  values:
  - {type: RollingUpdate}
  - {type: RollingUpdate, rollingUpdate: {partition: 1}}
  - {type: RollingUpdate, rollingUpdate: {maxUnavailable: 2}}
- type: Lifecycle
  has: [postStart, preStop]
  replace: true
  values: [{preStop: {exec: {command: ["true"]}}}, {postStart: {exec: {command: ["true"]}}}]
- type: PodDNSConfig
  has: [nameservers, searches]
  replace: true
  values: [{nameservers: [192.0.2.53], searches: [example.invalid]}, {nameservers: [192.0.2.54], options: [{name: ndots, value: "2"}]}]
- type: HostAlias
  has: [ip, hostnames]
  change: [ip, hostnames]
  values: [{ip: 192.0.2.10, hostnames: [alpha.example.invalid]}, {ip: 192.0.2.11, hostnames: [bravo.example.invalid]}]
- type: SecretKeySelector # and ConfigMapKeySelector
  has: [name, key, optional]
  guessed: true
  values: [{name: vary-a, key: alpha}]

# Names are matched against a field's last three names in snake case, such as .spec.image.pull_policy.
rules:
- {name: 'pull_policy$', enum: true, values: [Always, IfNotPresent, Never]}
- {name: 'pull_secrets$', values: [{name: vary-a}, {name: vary-b}]}
- name: 'service(_template)?(\.spec)?[._]type$'
  enum: true
  values: [NodePort, ClusterIP, LoadBalancer]
  never: [ExternalName]
  unless: [clusterIP, externalName, externalTrafficPolicy, loadBalancerSourceRanges, loadBalancerClass, nodePort]
- {name: 'external_traffic_policy$', values: [Local, Cluster], needs: [NodePort, LoadBalancer]}
- {name: 'internal_traffic_policy$', values: [Local, Cluster]}
- {name: 'load_balancer_source_ranges$', values: [198.51.100.0/24, 203.0.113.0/24], needs: [LoadBalancer]}
- {name: 'session_affinity$', values: [ClientIP, None], unless: [sessionAffinityConfig]}
- {name: 'ip_family_policy$', values: [PreferDualStack, SingleStack], never: [RequireDualStack]}
- {name: 'ip_families$', values: [IPv4], never: [IPv6, ""]}
- {name: '[._](cluster_ips?|load_balancer_class|health_check_node_port|external_name|ephemeral_containers|resource_claims)$'}
- {name: 'dns_policy$', values: [Default, ClusterFirstWithHostNet, ClusterFirst], never: [None]}
- {name: 'priority_class(_name)?$', keep: true, values: [system-cluster-critical, system-node-critical]}
- {name: 'scheduler_name$', keep: true, values: [default-scheduler]}
- {name: 'node_selector$', values: [{kubernetes.io/os: $GOOS}]} # what simulated nodes report
- {name: 'pod_management_policy$', values: [Parallel, OrderedReady]}
- {name: 'concurrency_policy$', enum: true, values: [Forbid, Replace, Allow]}
- {name: '\.when_(deleted|scaled)$', values: [Delete, Retain]}
- {name: 'access_modes?$', values: [ReadWriteOnce, ReadWriteMany], never: [ReadWriteOncePod]}
- {name: 'path_type$', values: [Prefix, Exact]}
- {name: 'termination_grace_period_seconds$', values: [45, 60]}
- {name: '\.min_available$', values: [1, 50%, 2], unless: [maxUnavailable]}
- {name: '\.max_unavailable$', values: [1, 50%, 2], unless: [minAvailable]}
- {name: 'unhealthy_pod_eviction_policy$', values: [AlwaysAllow, IfHealthyBudget]}
- name: 'init_containers$' # their names must differ from those of the other containers
  values: [{name: vary-c, image: "registry.invalid/alpha:1.0.0"}, {name: vary-d, image: "registry.invalid/bravo:1.0.0"}]
- name: '(storage|persistence|volume|pvc)\.resources$'
  values: [{requests: {storage: 2Gi}}, {requests: {storage: 3Gi}}]
  guessed: true
- {name: '[._](args|flags|command)$', guessed: true, values: [--vary-a, --vary-b]}

hints:
- {name: '(memory|storage|size|capacity)(_limit|_request)?$', formats: [quantity], values: [2Gi, 3Gi]}
- {name: 'cpu(_limit|_request)?$', formats: [quantity], values: [200m, 300m]}
- {name: '(timeout|interval|period|duration|ttl|delay|retention)$', formats: [duration], values: [90s, 2m, 2h]}
- {name: '(schedule|cron)$', values: ["7 3 * * *", "11 4 * * *"]}
- {name: 'log(ging)?[._]?level$', sure: true, values: [debug, error, DEBUG, ERROR]}
- {name: 'log(ging)?[._]?format$', values: [json, text]}
- {name: 'time_?zone$', sure: true, values: [Europe/Berlin, Etc/UTC]}
- {name: '[._]image(_name)?$', values: ["registry.invalid/alpha:1.0.0", "registry.invalid/bravo:1.0.0"]}
- {name: '[._](repository|registry)$', values: [registry.invalid/alpha, registry.invalid/bravo]}
- {name: '[._](version|tag)$', values: [1.2.3, 1.2.4, v1.2.3]}
- {name: '(url|[._]uri|endpoint)s?$', formats: [uri, url], values: ["https://alpha.example.invalid", "https://bravo.example.invalid"]}
- {name: 'email(_address)?$', formats: [email], values: [alpha@example.invalid, bravo@example.invalid]}
- {name: '[._]ip(s|_address(es)?)?$', formats: [ipv4, ip], values: [192.0.2.10, 192.0.2.11]}
- name: '(host|host_?name|domain|server|server_name|dns_name|fqdn|addr|address|addresse|broker)s?$'
  formats: [hostname]
  values: [alpha.example.invalid, bravo.example.invalid]
- {name: '(cidr|subnet|source_range)s?$', formats: [cidr], values: [198.51.100.0/24, 203.0.113.0/24]}
- {name: '[._](path|dir|directory|file)s?$', values: [/vary/alpha, /vary/bravo]}
- {name: '[._]port$', values: ["18083", "18084"]}
- {name: '[._]protocol$', values: [TCP, UDP]}
- {name: '[._]scheme$', values: [https, http]}
- {name: 'topology_key$', sure: true, values: [kubernetes.io/hostname]}
- {name: '[._]json$', values: ["{}"]}
- {name: '[._](config|configuration|conf|yaml)$', values: ["# alpha\n", "# bravo\n"]}
- {formats: [ipv6], values: ["2001:db8::10", "2001:db8::11"]}
- {formats: [mac], values: ["00:00:5e:00:53:01", "00:00:5e:00:53:02"]}
- {formats: [date-time, datetime], values: ["2040-01-02T03:04:05Z", "2040-02-03T04:05:06Z"]}
- {formats: [date], values: ["2040-01-02", "2040-02-03"]}
- {formats: [uuid, uuid4], values: [00000000-0000-4000-8000-000000000001, 00000000-0000-4000-8000-000000000002]}

# Strings that can replace each other.
families:
- [debug, info, error, warn, warning, trace]
- [DEBUG, INFO, ERROR, WARN, WARNING, TRACE]
- [Debug, Info, Error, Warn, Warning, Trace]
- ["true", "false"]
- ["True", "False"]
- ["yes", "no"]
- ["on", "off"]
- [enabled, disabled]
- [Enabled, Disabled]
- [TCP, UDP]
- [NodePort, ClusterIP, LoadBalancer]
- ["@daily", "@weekly", "@hourly", "@monthly"]
