package kubelet

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// TestSecurity checks which security settings of a pod with one container reach the runtime.
func TestSecurity(t *testing.T) {
	type security = *runtimeapi.LinuxContainerSecurityContext
	seccomp := func(c security) any { return c.Seccomp }
	apparmor := func(c security) any { return c.Apparmor }
	user := func(c security) any {
		return []any{c.RunAsUser.GetValue(), c.RunAsUser != nil, c.RunAsUsername, c.RunAsGroup.GetValue()}
	}
	profile := func(kind runtimeapi.SecurityProfile_ProfileType, ref string) *runtimeapi.SecurityProfile {
		return &runtimeapi.SecurityProfile{ProfileType: kind, LocalhostRef: ref}
	}
	var none *runtimeapi.SecurityProfile
	for _, tc := range []struct {
		pod, container string
		user           imageUser
		part           func(security) any
		want           any
	}{
		{part: seccomp, want: profile(runtimeapi.SecurityProfile_Unconfined, "")},
		{pod: `seccompProfile: {type: RuntimeDefault}`, part: seccomp, want: profile(runtimeapi.SecurityProfile_RuntimeDefault, "")},
		{pod: `seccompProfile: {type: RuntimeDefault}`, container: `seccompProfile: {type: Unconfined}`, part: seccomp, want: profile(runtimeapi.SecurityProfile_Unconfined, "")},
		{container: `seccompProfile: {type: Localhost, localhostProfile: a/b.json}`, part: seccomp, want: profile(runtimeapi.SecurityProfile_Localhost, filepath.FromSlash("/root/seccomp/a/b.json"))},
		{part: apparmor, want: none},
		{pod: `appArmorProfile: {type: Unconfined}`, part: apparmor, want: profile(runtimeapi.SecurityProfile_Unconfined, "")},
		{pod: `appArmorProfile: {type: Unconfined}`, container: `appArmorProfile: {type: Localhost, localhostProfile: mine}`, part: apparmor, want: profile(runtimeapi.SecurityProfile_Localhost, "mine")},
		{pod: `appArmorProfile: {type: RuntimeDefault}`, part: apparmor, want: profile(runtimeapi.SecurityProfile_RuntimeDefault, "")},
		{pod: `seLinuxOptions: {type: a}`, container: `seLinuxOptions: {type: b}`, part: func(c security) any { return c.SelinuxOptions.Type }, want: "b"},
		{part: func(c security) any { return c.MaskedPaths }, want: maskedPaths},
		{container: `procMount: Default`, part: func(c security) any { return c.ReadonlyPaths }, want: readonlyPaths},
		{container: `procMount: Unmasked`, part: func(c security) any { return append(c.ReadonlyPaths, c.MaskedPaths...) }, want: []string(nil)},
		{user: imageUser{uid: 9}, part: user, want: []any{int64(0), false, "", int64(0)}},
		{pod: `runAsUser: 5`, container: `runAsGroup: 6`, user: imageUser{uid: 9}, part: user, want: []any{int64(5), true, "", int64(6)}},
		{container: `runAsGroup: 6`, user: imageUser{uid: 9}, part: user, want: []any{int64(9), true, "", int64(6)}},
		{container: `runAsGroup: 6`, user: imageUser{name: "www"}, part: user, want: []any{int64(0), false, "www", int64(6)}},
		{container: `runAsGroup: 6`, part: user, want: []any{int64(0), true, "", int64(6)}},
		{pod: `fsGroup: 7, supplementalGroups: [5]`, part: func(c security) any { return c.SupplementalGroups }, want: []int64{5, 7}},
		{container: `allowPrivilegeEscalation: false`, part: func(c security) any { return c.NoNewPrivs }, want: true},
		{container: `capabilities: {add: [NET_ADMIN], drop: [ALL]}`, part: func(c security) any {
			return append(c.Capabilities.AddCapabilities, c.Capabilities.DropCapabilities...)
		}, want: []string{"NET_ADMIN", "ALL"}},
	} {
		pod := podWith(t, "containers: [{name: a, securityContext: {"+tc.container+"}}]\nsecurityContext: {"+tc.pod+"}")
		require.Equal(t, tc.want, tc.part(linuxSecurity(pod, &pod.Spec.Containers[0], tc.user, filepath.FromSlash("/root"))), "%s / %s", tc.pod, tc.container)
	}
}

func TestCheckUser(t *testing.T) {
	for _, tc := range []struct {
		pod, container string
		image          imageUser
		err            string
	}{
		{image: imageUser{}},
		{pod: `runAsNonRoot: true`, err: "image will run as root"},
		{pod: `runAsNonRoot: true`, image: imageUser{uid: 9}},
		{pod: `runAsNonRoot: true`, image: imageUser{name: "www"}, err: "non-numeric user (www)"},
		{pod: `runAsNonRoot: true`, container: `runAsNonRoot: false`},
		{pod: `runAsNonRoot: true`, container: `runAsUser: 0`, err: "breaks non-root policy"},
		{pod: `runAsUser: 0`, container: `runAsNonRoot: true`, err: "breaks non-root policy"},
		{pod: `runAsUser: 0, runAsNonRoot: true`, container: `runAsUser: 5`},
	} {
		pod := podWith(t, "containers: [{name: a, securityContext: {"+tc.container+"}}]\nsecurityContext: {"+tc.pod+"}")
		sc := securityOf(pod, &pod.Spec.Containers[0])
		if err := checkUser(&sc, tc.image); tc.err == "" {
			require.NoError(t, err, "%s / %s", tc.pod, tc.container)
		} else {
			require.ErrorContains(t, err, tc.err, "%s / %s", tc.pod, tc.container)
		}
	}
}
