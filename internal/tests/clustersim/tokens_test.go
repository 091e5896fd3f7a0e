package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/authn"
)

const (
	audience = "files"

	tokenAccepted = "token of a running unit accepted"
	tokenRejected = "token of an ended binding rejected"
)

// takeToken gives a run its token, which it must have at every start, also offline.
func (f *fleet) takeToken(r *unitRun, t *task) {
	if len(t.Unit.Spec.Needs.Tokens) == 0 {
		return
	}
	if _, err := t.Token(audience); err != nil {
		f.failf("%s has no token: %v", describe(t.Unit), err)
	}
	r.token = t.Token
}

// tokensMatch checks that every member accepts the current token of each run, and none of a binding that has ended.
func (f *fleet) tokensMatch(ctx context.Context) error {
	units, err := listUnits(ctx, f.client())
	if err != nil {
		return err
	}
	running := f.history.running()
	f.history.mu.Lock()
	runs := slices.DeleteFunc(slices.Clone(f.history.runs), func(r *unitRun) bool { return r.token == nil })
	f.history.mu.Unlock()
	for _, r := range runs {
		isBinding := func(u *unit) bool {
			return u.UID == r.unit.UID && u.Status.Fence == r.unit.Status.Fence && holdsAgent(u)
		}
		current, _ := r.token(audience) // takeToken has checked that
		for i := range f.servers {
			switch s := &f.servers[i]; {
			case slices.Contains(running, r):
				if u, err := s.verify(ctx, current); err != nil || !isBinding(u) {
					return errors.Join(fmt.Errorf("%s does not find %s by its token", s.name, describe(r.unit)), err)
				}
				f.count(tokenAccepted, 1)
			case !slices.ContainsFunc(units, isBinding):
				if _, err := s.verify(ctx, current); !errors.Is(err, authn.ErrInvalid) {
					return errors.Join(fmt.Errorf("%s does not reject the token of %s", s.name, describe(r.unit)), err)
				}
				f.count(tokenRejected, 1)
			}
		}
	}
	return nil
}

func (f *fleet) checkTokens() { f.eventually("tokens match the bindings", startBound, f.tokensMatch) }

func (s *server) verify(ctx context.Context, token string) (*unit, error) {
	r := &http.Request{Header: http.Header{"Authorization": {"Bearer " + token}}}
	found, err := s.running.Load().self.AuthenticateUnit(r.WithContext(ctx), audience)
	u, _ := found.(*unit)
	return u, err
}
