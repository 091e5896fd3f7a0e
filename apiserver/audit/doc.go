// Package audit records who did what: each request becomes events in the JSON form of audit.k8s.io/v1, one a line, which tools for
// kube-apiserver's audit log read.
//
//	policy, err := audit.ReadPolicy(file) // apiVersion: audit.k8s.io/v1, kind: Policy
//	log, err := audit.New(audit.Config{Policy: policy, Writer: out})
//	go log.Run(ctx)
//	s, err := apiserver.New(st, apiserver.Config{Audit: log, ...})
//
// The policy says for each request how much is recorded: nothing, who and what (Metadata), what was sent (Request), what came back as well
// (RequestResponse). Bodies are recorded at the last two levels alone, so keep Secrets, ConfigMaps and tokens at Metadata.
// A requestObject is the object as it was sent, before defaulting.
//
// # Cost and loss
//
// A request leaves its events in a queue and goes on: objects are immutable, and are encoded by [Log.Run]. While the queue is full, it
// waits for up to five seconds. After that, events are dropped and counted ([Log.Dropped]) until the writer has finished one. What is in
// the queue when Run's context ends is still written. A request that the policy does not record costs its evaluation.
//
// # Annotations
//
// [Annotate] adds to the record of the request that a context belongs to, such as what an admission plugin found.
package audit
