// Package extender implements scheduler extenders: external HTTP servers that take part in scheduling decisions. It
// uses the protocol of kube-scheduler (k8s.io/kube-scheduler/extender/v1), so existing extenders work unchanged.
//
//	e, err := extender.New(extender.Config{URLPrefix: "https://gpus.example:8888/scheduler", FilterVerb: "filter", Ignorable: true})
//	s, err := scheduler.New(c, append(plugins.Default(), e), scheduler.Config{})
//
// For each pod, the extender is called once to filter the nodes that passed all plugins, and once to prioritize the
// nodes that remain. The scheduler waits for the response before it schedules the next pod, so a slow extender reduces
// scheduling throughput. Config.ManagedResources restricts the extender to pods that request certain resources, and can
// mark resources that only the extender accounts for, so that nodes need not advertise them (IgnoredByScheduler).
//
// When an extender filters or prioritizes nodes for a pod, every plugin has to evaluate every node for that pod, which
// is slower in large clusters.
//
// # Errors
//
// If an extender is unreachable, exceeds HTTPTimeout or returns an invalid response, the pod stays Pending with an
// event that gives the reason, and is retried. If Ignorable is set, the pod is scheduled as if the extender did not
// exist. A failed prioritize call never prevents scheduling.
package extender
