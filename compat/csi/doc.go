// Package csi checks the CSI driver that Keelson's own tests use against the upstream tooling for CSI drivers: the
// conformance tests, and the sidecars that are deployed with a driver.
//
// TestSidecars runs as root, and takes the sidecars from a directory:
//
//	CSI_SIDECARS=DIR go -C compat test ./csi -run Sidecars -count 1 -v
//
// DIR has these programs from the repositories of github.com/kubernetes-csi, whose images are at registry.k8s.io/sig-storage:
//
//   - csi-provisioner, of external-provisioner 6.4
//   - csi-attacher, of external-attacher 4.13
//   - csi-resizer, of external-resizer 2.3
//   - csi-snapshotter and snapshot-controller, of external-snapshotter 8.7
//   - csi-node-driver-registrar, of node-driver-registrar 2
//
// DIR/manifests.yaml has these files of the same repositories, separated by "---":
//
//   - deploy/kubernetes/rbac.yaml of each of the first three
//   - external-snapshotter's client/config/crd/snapshot.*.yaml
//   - external-snapshotter's deploy/kubernetes/csi-snapshotter/rbac-csi-snapshotter.yaml
//   - external-snapshotter's deploy/kubernetes/snapshot-controller/{rbac,setup}-snapshot-controller.yaml
package csi
