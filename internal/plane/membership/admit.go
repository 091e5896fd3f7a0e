package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/store"
)

// Path is where a GET returns the cluster CA, and a POST of a Request adds a control plane.
const Path = "/keelson/v1/join"

const (
	admitTimeout = 30 * time.Second
	maxMessage   = 64 << 10
)

// Refusal is an error that a retry does not fix.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func refusef(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// Request is a request to join the cluster. It can be repeated.
type Request struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// Response has the fields of the new member's State.
type Response struct {
	CA    string       `json:"ca"`
	Peers []store.Peer `json:"peers"`
}

// Handler serves Path, and passes other requests to Next.
type Handler struct {
	Next   http.Handler
	Store  *store.Store
	CA     func() []byte // the cluster's, in PEM
	Admit  func(context.Context, Request) (Response, error)
	Logger *zap.Logger
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path != Path:
		h.Next.ServeHTTP(w, r)
	case r.Method == http.MethodGet:
		_, _ = w.Write(h.CA()) // the client retries
	case r.Method == http.MethodPost:
		h.join(w, r)
	default:
		http.Error(w, "want GET or POST", http.StatusMethodNotAllowed)
	}
}

func (h *Handler) join(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), admitTimeout)
	defer cancel()
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(admitTimeout)) // every server of ours supports it
	if err := checkToken(ctx, h.Store, strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")); err != nil {
		fail(w, err, http.StatusUnauthorized)
		return
	}
	ServeJoin(w, r.WithContext(ctx), h.Admit, h.Logger)
}

// ServeJoin serves the Request of a control plane that has been authenticated.
func ServeJoin(w http.ResponseWriter, r *http.Request, admit func(context.Context, Request) (Response, error), log *zap.Logger) {
	ctx, cancel := context.WithTimeout(r.Context(), admitTimeout)
	defer cancel()
	// This keeps the connection from being closed as an idle one. An administrator's request is never rejected.
	_ = shares.Take(ctx).Admit(shares.Account{Name: "members", Class: shares.Administrator}, shares.Request)
	var req Request
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessage)).Decode(&req)
	if err = errors.Join(err, CheckName(req.Name)); err != nil || req.Address == "" {
		http.Error(w, fmt.Sprintf("want a name and an address: %v", err), http.StatusBadRequest)
		return
	}

	resp, err := admit(ctx, req)
	log = log.With(zap.String("member", req.Name), zap.String("address", req.Address), zap.String("from", r.RemoteAddr),
		logctx.Field(r.Context()))
	if err != nil {
		log.Warn("cannot add a control plane", zap.Error(err))
		fail(w, err, http.StatusConflict)
		return
	}
	log.Info("added a control plane as a learner")
	_ = json.NewEncoder(w).Encode(resp) // the client retries
}

// fail responds with an error. refused is the status of a Refusal.
func fail(w http.ResponseWriter, err error, refused int) {
	switch {
	case errors.Is(err, ErrRemoved):
		refused = http.StatusGone
	case !errors.As(err, new(Refusal)):
		refused = http.StatusServiceUnavailable
	}
	http.Error(w, err.Error(), refused)
}

// CheckName returns an error unless a control plane can join under a name.
func CheckName(name string) error {
	if problems := validation.IsDNS1123Label(name); len(problems) > 0 {
		return fmt.Errorf("%q: %s", name, problems[0])
	}
	if name == store.FirstMember {
		return fmt.Errorf("%q is reserved for the first control plane", name)
	}
	return nil
}

// usedKey marks a name that has voted. A restored cluster has another ID, so its names are free again.
func usedKey(s *store.Store, name string) []byte {
	return fmt.Appendf(nil, "/keelson/members/names/%x/%s", s.Position().ClusterID, name)
}

// ReserveName keeps other control planes from ever joining under the store's name: Raft relies on a voter remembering its state.
func ReserveName(ctx context.Context, s *store.Store) error {
	_, err := s.Txn(ctx, store.Txn{Then: []store.Op{{Put: &store.PutRequest{Key: usedKey(s, s.Name())}}}, UseReserve: true})
	return err
}

// Add adds a learner. It replaces any learner that an abandoned join has left with the same name or address.
func Add(ctx context.Context, s *store.Store, req Request) (Response, error) {
	ca, found, err := s.Get(ctx, []byte(caKey))
	if err != nil {
		return Response{}, err
	} else if !found {
		return Response{}, refusef("the store has no peer CA at %s", caKey)
	}
	members, err := s.Probe(ctx)
	if err != nil {
		return Response{}, err
	}
	resp := Response{CA: string(ca.Value)}
	var abandoned []store.Peer
	for _, m := range members {
		switch {
		case m.Name != req.Name && m.Addr != req.Address:
			resp.Peers = append(resp.Peers, m.Peer)
		case !m.Voter && m.Name == req.Name && m.Addr == req.Address:
		case m.Voter || m.Known:
			return Response{}, refusef("%q at %s is a member already: choose another name and address, or remove that member first", m.Name, m.Addr)
		default:
			abandoned = append(abandoned, m.Peer)
		}
	}
	if _, used, err := s.Get(ctx, usedKey(s, req.Name)); err != nil {
		return Response{}, err
	} else if used {
		return Response{}, refusef("a former member was named %q, and names cannot be used again: choose another, or leave Name empty", req.Name)
	}
	for _, learner := range abandoned { // the leader checks each change again
		if err := s.RemoveAbandonedLearner(ctx, learner); err != nil {
			return Response{}, err // if its join has just resumed, the next request is rejected above
		}
	}
	err = s.AddMember(ctx, store.Peer{Name: req.Name, Addr: req.Address})
	if errors.Is(err, store.ErrMember) {
		err = rejection(ctx, s, err)
	}
	return resp, err
}
