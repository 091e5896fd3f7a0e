package process

import (
	"cmp"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
)

// baseEnv returns the base environment of a container that runs as c. See Config.Environ.
func (r *Runtime) baseEnv(c *credential) []string {
	if r.config.Environ != nil {
		return r.config.Environ
	}
	uid := os.Geteuid()
	other := c != nil && int(c.UID) != uid
	env := slices.Clone(r.inherited)
	if other {
		uid = int(c.UID)
		env = slices.DeleteFunc(env, func(kv string) bool { // pam_tmpdir gives each user a TMPDIR that others cannot enter
			name, _, _ := strings.Cut(kv, "=")
			return name == "HOME" || name == "USER" || name == "TMPDIR"
		})
	}
	if slices.ContainsFunc(env, func(kv string) bool { return strings.HasPrefix(kv, "HOME=") && kv != "HOME=" }) {
		return env
	}
	account, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return append(env, "HOME=/")
	}
	return append(env, "HOME="+cmp.Or(account.HomeDir, "/"), "USER="+account.Username)
}
