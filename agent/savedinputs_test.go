package agent_test

import (
	"encoding/base64"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// filesWith returns the files of the units that contain a value of a Secret.
func (v *vault) filesWith(value string) (paths []string) {
	units := filepath.Join(v.task("j").Dir, "..", "..")
	require.NoError(v.farm.t, filepath.WalkDir(units, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if strings.Contains(string(data), value) || strings.Contains(string(data), base64.StdEncoding.EncodeToString([]byte(value))) {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

// rebootOffline returns when the agent has given up asking the control plane.
func (v *vault) rebootOffline() {
	v.device.Cut()
	v.device.Crash()
	v.latest()
	v.device.Restart()
	v.Advance(8 * time.Second)
}

func TestStayUnitHasItsInputsAfterAnOfflineReboot(t *testing.T) {
	inVault(t, true, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(false))
		v.setSecret("default", "value-two")
		v.editDevice(func(m *machine) { m.Spec.State = "blue" })
		require.Empty(t, v.filesWith("value-one"))
		saved := v.filesWith("value-two")
		require.Len(t, saved, 1)
		require.NotContains(t, saved[0], v.task("j").Dir)
		info, err := os.Stat(saved[0])
		require.NoError(t, err)
		require.True(t, info.Mode().Perm() == 0o600 || runtime.GOOS == "windows", info.Mode())

		v.rebootOffline()
		v.expect("j:0 value-two [blue]")
		v.setSecret("default", "value-three")
		v.device.Heal()
		v.Advance(time.Minute)
		require.Equal(t, "j:0 value-three [blue]", v.latest())

		v.StopControlPlane()
		v.device.Restart() // an orderly stop keeps them too
		v.Advance(8 * time.Second)
		require.Equal(t, "j:0 value-three [blue]", v.latest())
		v.resume()
		v.Advance(time.Minute)

		v.deleteSecret()
		require.Empty(t, v.filesWith("value-three"))
		v.rebootOffline()
		v.expect("j:0 NotFound [blue]")
	})
}

func TestSavedSecretStaysCurrentWithoutAnotherRead(t *testing.T) {
	testenv.Long(t)
	inVault(t, true, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(true))
		require.Equal(t, "value-one", v.read("j"))
		v.setSecret("default", "value-two")
		v.Advance(time.Second)
		require.Len(t, v.filesWith("value-two"), 1)
		v.device.Crash()
		v.setSecret("default", "value-three")
		v.device.Restart()
		v.Advance(time.Minute)
		require.Empty(t, v.filesWith("value-two"))
		v.rebootOffline()
		require.Equal(t, "value-three", v.read("j"))
	})
}

func TestSavedSecretIsRemoved(t *testing.T) {
	testenv.Long(t)
	for name, event := range map[string]func(*testing.T, *vault){
		"the unit ends": func(_ *testing.T, v *vault) { v.cancel("j") },
		"it is no longer needed": func(t *testing.T, v *vault) {
			require.NoError(t, v.edit(func(s *jobSpec) { s.Needs.Secrets = nil }))
			v.Advance(time.Minute)
		},
		"the unit is canceled while the agent is off": func(t *testing.T, v *vault) {
			v.device.Crash()
			require.NoError(t, v.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
			v.device.Restart()
		},
		"the unit is deleted": func(t *testing.T, v *vault) {
			require.NoError(t, v.jobs().Delete(t.Context(), "default", "j", client.GracePeriod(0)))
		},
		"the option is turned off": func(t *testing.T, v *vault) {
			v.runners[0] = agent.Runner[*job]{Kind: jobs, Run: v.run}
			v.rebootOffline()
			require.Equal(t, "Timeout", v.read("j"))
		},
		"the runner is removed": func(_ *testing.T, v *vault) {
			v.runners[0] = agent.Runner[*job]{Kind: daemons, Run: v.run}
			v.rebootOffline()
		},
		"the file is of another namespace": func(t *testing.T, v *vault) {
			path := v.filesWith("value-one")[0]
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(data), "default", "other")), 0o600))
			v.rebootOffline()
			require.Equal(t, "Timeout", v.read("j"))
		},
		"the file is corrupt": func(t *testing.T, v *vault) {
			require.NoError(t, os.WriteFile(v.filesWith("value-one")[0], []byte(`{"value-one`), 0o600))
			v.rebootOffline()
			require.Equal(t, "Timeout", v.read("j"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVault(t, true, func(t *testing.T, v *vault) {
				v.submit("j", keyUser(true))
				require.Equal(t, "value-one", v.read("j"))
				require.Len(t, v.filesWith("value-one"), 1)
				event(t, v)
				v.Advance(5 * time.Second)
				require.Empty(t, v.filesWith("value-one"))
			})
		})
	}
}

func TestOnlyAStayUnitSavesSecrets(t *testing.T) {
	inVault(t, true, func(t *testing.T, v *vault) {
		v.submit("j", jobSpec{Needs: agent.Needs{Secrets: []string{"key"}}})
		v.expect("j:0 value-one []")
		require.Empty(t, v.filesWith("value-one"))
	})
}

func TestWithoutOfflineSecretsOnlyTheAgentsObjectIsSaved(t *testing.T) {
	testenv.Long(t)
	inVault(t, false, func(t *testing.T, v *vault) {
		v.submit("j", keyUser(false))
		v.editDevice(func(m *machine) { m.Spec.State = "blue" })
		require.Empty(t, v.filesWith("value-one"))
		v.rebootOffline()
		device, err := v.task("j").Agent(t.Context())
		require.NoError(t, err)
		require.Equal(t, "blue", device.(*machine).Spec.State)
		v.Advance(time.Hour)
		v.expect()
		v.device.Heal()
		v.Advance(time.Minute)
		require.Equal(t, "j:0 value-one [blue]", v.latest())
	})
}
