package adminserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// Members serves the tokens for members, and moves the store's leader.
type Members struct {
	Store        *store.Store
	List         func(context.Context) ([]membership.Member, error)
	RevokeTokens func(context.Context) error
	CheckGrowth  func() error // returns why no member can join

	// What a new member needs besides its token.
	Servers func(context.Context) ([]string, error)
	CAHash  func() string

	*guard
}

// serveMemberTokens lists, creates and revokes the tokens for members.
func (m *Members) serveMemberTokens(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	id, single := strings.CutPrefix(r.URL.Path, adminapi.MemberTokensPath+"/")
	switch {
	case single && r.Method == http.MethodDelete:
		found, err := membership.RevokeToken(ctx, m.Store, id)
		if err != nil {
			return nil, err
		}
		if !found {
			message := fmt.Sprintf("no member token has the ID %q: GET %s lists them", id, adminapi.MemberTokensPath)
			return nil, adminapi.Refusal(http.StatusNotFound, metav1.StatusReasonNotFound, message)
		}
		m.record(r, user, "revoked a member token", "token", id)
		return success(), nil
	case single:
		return nil, wrongMethod(r, "DELETE")
	case r.Method == http.MethodDelete:
		if err := m.RevokeTokens(ctx); err != nil {
			return nil, err
		}
		m.record(r, user, "revoked all member tokens", "token", "*")
		return success(), nil
	case r.Method == http.MethodGet:
		tokens, err := membership.Tokens(ctx, m.Store)
		return map[string]any{"items": tokens}, err
	}
	return m.createMemberToken(w, r, user)
}

func (m *Members) createMemberToken(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.TokenRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	if err := checkTTL(request); err != nil {
		return nil, err
	}
	if err := m.CheckGrowth(); err != nil {
		return nil, adminapi.Refusal(http.StatusConflict, metav1.StatusReasonConflict, err.Error())
	}
	servers, err := m.Servers(r.Context())
	if err != nil {
		return nil, err
	}
	token, err := membership.NewToken(r.Context(), m.Store, request.TTL.Duration)
	if err != nil {
		return nil, err
	}
	m.record(r, user, "created a member token", "token", token.ID)
	return adminapi.Token{ID: token.ID, Expires: token.Expires, Token: token.Secret, CAHash: m.CAHash(), Servers: servers}, nil
}

func (m *Members) serveLeader(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.Leader
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	members, err := m.List(r.Context())
	if err != nil {
		return nil, err
	}
	next, err := chooseLeader(members, request.Name)
	if err == nil && !next.Leader {
		err = m.Store.TransferLeadership(r.Context(), next.Name)
	}
	if err != nil {
		return nil, err
	}
	m.record(r, user, "moved the leader", "member", next.Name)
	return adminapi.Leader{Name: next.Name}, nil
}

// chooseLeader returns the named member if it can lead or, if name is empty, any follower that can.
func chooseLeader(members []membership.Member, name string) (membership.Member, error) {
	var names []string
	for _, member := range members {
		names = append(names, member.Name)
		able := member.Voter && member.Healthy
		wanted := member.Name == name || (name == "" && !member.Leader)
		switch {
		case able && wanted:
			return member, nil
		case member.Name == name:
			return member, fmt.Errorf("%w: %s cannot lead: %s", clusterpki.ErrNotNow, name, cmp.Or(member.Problem, "it is a learner"))
		}
	}
	if name == "" {
		return membership.Member{}, fmt.Errorf("%w: there is no other healthy voter", clusterpki.ErrNotNow)
	}
	message := fmt.Sprintf("there is no member %q: want one of %s", name, strings.Join(names, ", "))
	return membership.Member{}, adminapi.Refusal(http.StatusNotFound, metav1.StatusReasonNotFound, message)
}
