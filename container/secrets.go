package container

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/mask"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/kubelet/volume"
)

// values holds the values of a Secret that a container gets, by the name of the file or variable.
type values map[string][]byte

func (v values) digest() string { return digestOf(map[string][]byte(v)) }

func digestOf(value any) string {
	data, _ := json.Marshal(value) // it has only strings and bytes, and maps are sorted
	return fmt.Sprintf("%.16x", sha256.Sum256(data))
}

// key identifies a Secret of a Spec, even if a later version of the application lists them in another order.
func (s *Secret) key() string { return digestOf([]any{s.Name, s.Path, s.Keys}) }

// readSecrets returns the values of Spec.Secrets, in their order.
func (u *unit) readSecrets(ctx context.Context) ([]values, error) {
	all := make([]values, len(u.Secrets))
	for i := range u.Secrets {
		var err error
		if all[i], err = u.readSecret(ctx, &u.Secrets[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (u *unit) readSecret(ctx context.Context, s *Secret) (values, error) {
	secret, err := u.secret(ctx, s.Name)
	if err != nil {
		return nil, err
	}
	selected := values(secret.Data)
	if s.Keys != nil {
		selected = values{}
	}
	for key, name := range s.Keys {
		value, ok := secret.Data[key]
		if !ok {
			return nil, fmt.Errorf("the Secret %s has no key %q, only %q", s.Name, key, slices.Sorted(maps.Keys(secret.Data)))
		}
		selected[cmp.Or(name, key)] = value
	}
	for name, value := range selected {
		if s.Path == "" && !isVariable(name, string(value)) {
			return nil, fmt.Errorf("%q of the Secret %s cannot be an environment variable: use a file", name, s.Name)
		}
	}
	return selected, nil
}

// addSecrets writes the files of Spec.Secrets, and adds the variables to env.
func (r *run) addSecrets(ctx context.Context, config *runtimeapi.ContainerConfig, env map[string]string) error {
	all, err := r.readSecrets(ctx)
	if err != nil {
		return err
	}
	r.state.Digests = map[string]string{}
	for i, v := range all {
		s := &r.Secrets[i]
		r.state.Digests[s.key()] = v.digest()
		r.state.Masks = slices.AppendSeq(r.state.Masks, maps.Values(v))
		if s.Path == "" {
			for name, value := range v {
				if _, taken := env[name]; taken {
					return fmt.Errorf("the Secret %s sets the environment variable %s, which is set already", s.Name, name)
				}
				env[name] = string(value)
			}
			continue
		}
		if err := r.writeSecret(s, v); err != nil {
			return fmt.Errorf("write the Secret %s: %w", s.Name, err)
		}
		mount := &runtimeapi.Mount{HostPath: filepath.Join(r.dir, s.key()), ContainerPath: s.Path, Readonly: true}
		config.Mounts = append(config.Mounts, mount)
	}
	return nil
}

// addUpdate reports whether any of the values of a Secret is new.
func (s *state) addUpdate(key string, v values) (added bool) {
	if s.Updates == nil {
		s.Updates = map[string][][]byte{}
	}
	s.Updates[key], added = mask.Recent(s.Updates[key], slices.Collect(maps.Values(v)))
	return added
}

// writeSecret replaces the files of a Secret. Only the container's user can read them if that is known, as ssh and PostgreSQL require.
func (r *run) writeSecret(s *Secret, v values) error {
	uid, _, _ := parseUser(r.User) // it is valid
	set, owners := volume.Files{}, map[string]int{}
	for name, value := range v {
		file := volume.File{Data: value, Mode: 0o400}
		switch {
		case uid != nil && os.Geteuid() == 0:
			owners[name] = int(uid.Value)
		case r.can.Images:
			file.Mode = 0o444
		}
		set[name] = file
	}
	root, err := os.OpenRoot(r.dir)
	if err != nil {
		return err
	}
	_, err = volume.WriteOwned(root, s.key(), set, -1, owners)
	return errors.Join(err, root.Close())
}

// followSecrets updates the files of Secrets, and restarts the unit for those that ask for it, until ctx is canceled.
func (r *run) followSecrets(ctx context.Context) {
	followed := slices.DeleteFunc(slices.Clone(r.Secrets), func(s Secret) bool {
		return (s.Path == "" && !s.Restarts) || r.state.Digests[s.key()] == "" // the latter is new in this version of the application
	})
	if len(followed) == 0 {
		return
	}
	r.follow(ctx, func() {
		began := time.Now()
		for _, s := range followed {
			if err := r.updateSecret(ctx, &s); err != nil && ctx.Err() == nil {
				r.Logger.Warn("a container keeps the previous values of a Secret", zap.String("unit", r.name), zap.Error(err))
			}
		}
		rungroup.Sleep(ctx, min(9*time.Since(began), time.Second)) // so that a Secret that keeps changing does not occupy a CPU
	})
}

func (r *run) updateSecret(ctx context.Context, s *Secret) error {
	v, err := r.readSecret(ctx, s)
	if err != nil {
		return err
	}
	if s.Restarts && v.digest() != r.state.Digests[s.key()] {
		if unitstatus.Exhausted(&r.status) {
			return fmt.Errorf("the Secret %s has changed, but the unit has no start left", s.Name)
		}
		r.restart("the Secret " + s.Name + " has changed")
		return nil
	}
	if s.Path == "" {
		return nil
	}
	if r.Outlives && r.state.addUpdate(s.key(), v) {
		err = r.saveState()
	}
	return errors.Join(err, r.writeSecret(s, v))
}
