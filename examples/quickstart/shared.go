package main

import (
	"bytes"
	"encoding/json"
	"runtime"

	appsv1 "k8s.io/api/apps/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// ownAddresses reports whether each pod and each Service has a loopback address of its own. On systems other than Linux, the servers share
// 127.0.0.1 and listen on free ports, which neither probes nor a Service know.
const ownAddresses = runtime.GOOS == "linux"

// noService completes the steps that would call the Service.
const noService = "requests to the Service are skipped, because its address needs Linux"

// withoutProbes returns a manifest whose Deployments have no probes.
func withoutProbes(kinds *kind.Set, manifest []byte) ([]byte, error) {
	objects, err := kinds.DecodeManifest(manifest)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for _, o := range objects {
		if d, ok := o.Object.(*appsv1.Deployment); ok {
			server := &d.Spec.Template.Spec.Containers[0]
			server.ReadinessProbe, server.LivenessProbe = nil, nil
		}
		if err := json.NewEncoder(&out).Encode(o.Object); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), nil
}
