package clustercli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/kubelet"
)

// resourceFlags defines the flags for reserved resources, eviction and image pulls, with the syntax of the upstream kubelet.
func resourceFlags(f *pflag.FlagSet, c *kubelet.Config) {
	text := func(s string) (string, error) { return s, nil }
	f.Func("kube-reserved", "`resources` kept for the kubelet and runtime, such as cpu=200m,memory=500Mi,ephemeral-storage=1Gi,pid=1000",
		pairs(&c.KubeReserved, "=", resource.ParseQuantity))
	f.Func("system-reserved", "`resources` kept for the operating system, as in --kube-reserved",
		pairs(&c.SystemReserved, "=", resource.ParseQuantity))
	f.Func("eviction-hard", "`thresholds` that replace the defaults, such as memory.available<500Mi,nodefs.available<10%",
		pairs(&c.EvictionHard, "<", text))
	f.Func("eviction-soft", "`thresholds` with a grace period, as in --eviction-hard", pairs(&c.EvictionSoft, "<", text))
	f.Func("eviction-soft-grace-period", "`durations` for which each soft threshold may be crossed, such as memory.available=1m30s",
		pairs(&c.EvictionSoftGracePeriod, "=", cmdline.ParseDuration))
	f.Func("eviction-minimum-reclaim", "`amounts` to reclaim beyond a threshold, such as imagefs.available=2Gi",
		pairs(&c.EvictionMinimumReclaim, "=", text))
	f.Func("eviction-max-pod-grace-period", "the longest grace period in a soft eviction, in `seconds`", func(s string) (err error) {
		if c.EvictionMaxPodGracePeriod, err = time.ParseDuration(s + "s"); err != nil || strings.Trim(s, "0123456789") != "" {
			return fmt.Errorf("want a number of seconds, not %q", s)
		}
		return nil
	})
	f.IntVar(&c.MaxParallelImagePulls, "max-parallel-image-pulls", c.MaxParallelImagePulls, "how many images are pulled at once; 0 means 5")
	f.StringVar(&c.ImageCredentialProviderConfig, "image-credential-provider-config", c.ImageCredentialProviderConfig,
		"a CredentialProviderConfig `file`, or a directory of them")
	f.StringVar(&c.ImageCredentialProviderBinDir, "image-credential-provider-bin-dir", c.ImageCredentialProviderBinDir,
		"`directory` of the credential providers' executables")
}

// pairs returns a parser that adds a comma-separated list of keys and values to a map.
func pairs[M ~map[K]V, K ~string, V any](to *M, separator string, parse func(string) (V, error)) func(string) error {
	return func(list string) error {
		if *to == nil {
			*to = M{}
		}
		for _, pair := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
			key, text, ok := strings.Cut(pair, separator)
			if !ok {
				return fmt.Errorf("%q: want NAME%sVALUE", pair, separator)
			}
			value, err := parse(strings.TrimSpace(text))
			if err != nil {
				return fmt.Errorf("%q: %w", pair, err)
			}
			(*to)[K(strings.TrimSpace(key))] = value
		}
		return nil
	}
}
