// Command differential sends generated request sequences to Keelson and to kube-apiserver and reports where they differ.
// Run it in the compat directory:
//
//	micromamba create -p /tmp/ref -c conda-forge kubernetes-server=1.34 etcd
//	export ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=500ms    # for etcd 3.4
//	go run ./differential -kube-apiserver /tmp/ref/bin/kube-apiserver -etcd /tmp/ref/bin/etcd -seed 1 -n 10000 -findings /tmp/found.jsonl
//
// Keelson runs as the kube-apiserver binary that envtest users get, with the same flags as the reference. The command
// builds that binary unless -keelson names one. It exits with status 3 if it finds a difference that is neither intended
// (oracle/intended.go) nor recorded as open, and with 1 or 2 if the run fails. go run turns all of them into 1, so a script
// must use go build.
//
// With -fake, the server of a strict client of package controller/fake takes Keelson's place. fake.go lists what that lacks on purpose.
// This package's test checks the same server against the responses that the oracle has recorded.
//
// # Sequences
//
// A seed determines one sequence of one family. The families for built-in kinds take the resources, subresources and
// verbs from the reference's discovery and the fields from its OpenAPI documents. They start from the valid objects in
// objects.txt and oracle/testdata/variations.txt, and set, empty, null or remove fields. Status codes, causes, messages,
// warnings, bodies with managedFields, whether a write changed the resourceVersion, and watch events are compared.
//
// Sequences run concurrently and are isolated by unique names. A write that could affect another sequence or make a
// server open a connection, such as a change to a webhook configuration, is sent as a dry run. ComponentStatuses are
// left out, because reading them makes kube-apiserver probe other programs. To add a family, see the function families.
//
// # An older reference
//
// Keelson serves Kubernetes 1.37. An older reference is started with those of its feature gates on that 1.37 has on by default,
// and its discovery and OpenAPI documents limit what is generated. The frequent changes since 1.34 are listed in skew.go,
// and count as intended. Rarer ones are reported, so check a finding against 1.37 before you fix it, and record only responses of 1.37.
//
// # Findings
//
// With a reference of 1.37, about one sequence in 45,000 finds a new difference.
//
// Every unlisted difference is printed with its seed. Its sequence is run four more times, and a difference that does not
// recur each time is counted as unstable. The first one that recurs with a signature on a resource is shrunk and added to
// the -findings file with the reference's answer. After a fix,
//
//	go run ./differential -replay -findings /tmp/found.jsonl
//
// checks the findings without kube-apiserver and prints those that remain. With -record, it moves the fixed ones to
// oracle/testdata/cases, where go test ./oracle checks them. With -record -open, it also moves the remaining ones,
// marked as open. The search does not report the signature of an open case again for the same resource.
//
// With -cases FILE, the command sends the steps of the cases in a file instead, and a seed is a line number. A line such
// as {"steps":[{"method":"GET","path":"/api/v1/pods?limit=x"}]} checks a suspected difference.
//
// A sequence costs about 30 ms of CPU time, half of it kube-apiserver's. On a busy machine, use -workers 8 with the CRD
// families: kube-apiserver may otherwise take longer to establish a CRD than a step waits.
package main
