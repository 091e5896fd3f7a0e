// Package compat holds no code. The folders below it check Keelson against other projects' clients, servers and test suites. They
// are a module of their own, so that none of what they need enters a user's go.mod.
//
//	go -C compat test ./...
//
// # Clients
//
// These tests run unmodified clients against Keelson:
//
//   - client: etcd's Go client and its helper packages, against the store.
//   - etcdctl: etcd's command-line client, against the store.
//   - kubernetes: kube-apiserver's own tests of its storage layer and watch cache, against the store.
//   - clientgo: client-go's clients, informers, leader election and streams.
//   - controllerruntime: controller-runtime's managers, webhooks and envtest.
//   - fakeclient: the replacement for controller-runtime's fake client, against that fake and against the real client.
//   - envtestsuite: envtest suites, with Ginkgo and without, in virtual time.
//   - kubectl: scripts of kubectl commands, each with its expected output.
//   - languages: the official Python and JavaScript clients. Start it with its script run.
//
// # Comparisons with kube-apiserver
//
//   - oracle: Keelson's responses, field by field, against those recorded from kube-apiserver.
//   - differential: a command that sends generated request sequences to Keelson and to a running kube-apiserver.
//   - definitions: the validation of CRDs and custom resources, against kube-apiserver's validation code.
//   - placement: the matching of pods to nodes, against k8s.io/component-helpers.
//   - portable: a Go kind against the CRD that is exported from it, which Keelson or a running kube-apiserver serves.
//
// # Whole systems
//
// These install or build other software, and most need root. All but csi and soak start with their script run:
//
//   - conformance: Kubernetes' end-to-end tests. Its script kubeadm joins an upstream kubelet, and its script crio uses CRI-O.
//   - systems: Argo CD, KEDA, Velero and others, as pods.
//   - csi: the CSI conformance tests, sidecars and snapshot controller.
//   - prometheus: discovery and scraping by Prometheus, and the rules of kubernetes-mixin.
//   - reboot: a node in a virtual machine, through a reboot and a power cut.
//   - soak: a command that runs kube-apiserver on store members while it kills them.
//
// A check gets another project in one of three ways: as Go packages that a module requires at a released version, as a package
// of Debian, conda-forge or npm, or as programs and manifests that its caller supplies. It reads no files from the module cache.
//
// # Fixtures and generators
//
//   - member: starts store members that serve etcd's API, for the tests above.
//   - cluster: starts whole clusters that serve HTTPS, for the tests above.
//   - etcdserver: a replacement for the module go.etcd.io/etcd/server/v3, so that the tests in kubernetes start store members.
//   - schemas: a command, in a module of its own, that generates the data files of apiserver/openapi.
package compat
