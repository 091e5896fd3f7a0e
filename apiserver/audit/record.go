package audit

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Record is what is known of one request that is under way. A nil one records nothing: its methods do nothing.
type Record struct {
	log      *Log
	decision decision

	mu       sync.Mutex
	event    Event
	request  *body
	response *body
	ended    bool
}

// entry is one event on its way to the writer. It is immutable.
type entry struct {
	event             Event
	request, response *body
	omitsManaged      bool
}

type key struct{}

// With gives a context the record that Annotate finds. A nil record says that the request is not recorded.
func With(ctx context.Context, r *Record) context.Context { return context.WithValue(ctx, key{}, r) }

// From is the record of the request that a context belongs to; known is false when nobody has decided yet whether there is to be one.
func From(ctx context.Context) (r *Record, known bool) {
	r, known = ctx.Value(key{}).(*Record)
	return r, known
}

// Annotate adds to the record of the request that a context belongs to, if there is one. The first value of a key stands.
func Annotate(ctx context.Context, key, value string) {
	r, _ := From(ctx)
	r.change(func() {
		if _, ok := r.event.Annotations[key]; ok {
			return
		}
		if r.event.Annotations == nil {
			r.event.Annotations = map[string]string{}
		}
		r.event.Annotations[key] = value
	})
}

// Decided notes what an authorizer said, as upstream does.
func Decided(ctx context.Context, d authz.Decision, err error) {
	if r, _ := From(ctx); r == nil {
		return
	}
	decision, reason := "forbid", d.Reason
	switch {
	case err != nil:
		reason = "internal error"
	case d.Allowed:
		decision = "allow"
	}
	Annotate(ctx, "authorization.k8s.io/decision", decision)
	Annotate(ctx, "authorization.k8s.io/reason", reason)
}

func (r *Record) change(f func()) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// Impersonated says as whom the sender acts.
func (r *Record) Impersonated(user authn.User) {
	r.change(func() { r.event.ImpersonatedUser = new(user.Info()) })
}

// Constrained records the verb that allowed a constrained impersonation.
func (r *Record) Constrained(verb string) {
	r.change(func() { r.event.AuthenticationMetadata = &AuthenticationMetadata{ImpersonationConstraint: verb} })
}

// Sent keeps the object that was sent, which nobody may change any more.
func (r *Record) Sent(k *kind.Kind, obj kind.Instance) {
	r.change(func() {
		if ref := r.event.ObjectRef; ref != nil {
			now := *ref
			now.UID, now.ResourceVersion = obj.GetUID(), obj.GetResourceVersion()
			if now.Name == "" {
				now.Name = obj.GetName()
			}
			r.event.ObjectRef = &now
		}
		if r.keeps(LevelRequest) {
			r.request = &body{kind: k, obj: obj}
		}
	})
}

// Patched keeps a request body that is not an object: a patch, or DeleteOptions in JSON.
func (r *Record) Patched(data []byte) {
	r.change(func() {
		if r.keeps(LevelRequest) {
			r.request = &body{raw: data}
		}
	})
}

// Answered keeps the object that came back.
func (r *Record) Answered(k *kind.Kind, obj kind.Instance) {
	r.change(func() {
		if r.keeps(LevelRequestResponse) {
			r.response = &body{kind: k, obj: obj}
		}
	})
}

// Listed is ListedWith for a list without metadata.
func (r *Record) Listed(k *kind.Kind, items []kind.Instance) {
	r.ListedWith(k, items, metav1.ListMeta{})
}

// ListedWith keeps the objects that came back, and the metadata of their list.
func (r *Record) ListedWith(k *kind.Kind, items []kind.Instance, meta metav1.ListMeta) {
	r.change(func() {
		if r.keeps(LevelRequestResponse) {
			r.response = &body{kind: k, items: items, list: true, meta: meta}
		}
	})
}

func (r *Record) keeps(l Level) bool {
	return r.decision.level == l || r.decision.level == LevelRequestResponse
}

// Ended records the Status that the request is answered with. In the event's responseStatus, the first message stands.
func (r *Record) Ended(s metav1.Status) {
	r.change(func() {
		if r.keeps(LevelRequestResponse) {
			sent := s
			sent.TypeMeta = metav1.TypeMeta{Kind: "Status", APIVersion: "v1"}
			r.response = &body{status: &sent}
		}
		if old := r.event.ResponseStatus; old != nil && old.Message != "" {
			s.Message = old.Message
		}
		r.event.ResponseStatus = &metav1.Status{Status: s.Status, Message: s.Message, Reason: s.Reason, Details: s.Details, Code: s.Code}
	})
}

// Started says that the answer has begun. For a stream that is an event.
func (r *Record) Started(code int, stream bool) {
	r.change(func() {
		r.settle(code)
		if stream {
			r.emit(StageResponseStarted)
		}
	})
}

// Done ends the record: the request was answered, or made the server panic.
func (r *Record) Done(code int, panicked bool) {
	r.change(func() {
		if r.ended {
			return
		}
		r.ended = true
		r.settle(code)
		if panicked {
			r.emit(StagePanic)
			return
		}
		r.emit(StageResponseComplete)
	})
}

func (r *Record) settle(code int) {
	if r.event.ResponseStatus == nil {
		r.event.ResponseStatus = &metav1.Status{}
	}
	if r.event.ResponseStatus.Code == 0 {
		now := *r.event.ResponseStatus
		now.Code = int32(code)
		r.event.ResponseStatus = &now
	}
}

// emit queues an event of what is known now. The caller holds the lock.
func (r *Record) emit(stage Stage) {
	if slices.Contains(r.decision.omit[0], stage) || slices.Contains(r.decision.omit[1], stage) {
		return
	}
	e := &entry{event: r.event, omitsManaged: r.decision.omitsManaged}
	e.event.Stage, e.event.StageTimestamp, e.event.Annotations = stage, metav1.NowMicro(), maps.Clone(r.event.Annotations)
	if stage != StageRequestReceived {
		e.request = r.request
	}
	if stage == StageResponseComplete {
		e.response = r.response
	}
	r.log.add(e)
}

// maxUserAgent is how much of a User-Agent is kept, as upstream.
const maxUserAgent = 1024

// Request is what is known when a request comes.
type Request struct {
	ID         string // as in its Audit-Id header
	URI        string
	UserAgent  string
	SourceIPs  []string
	Received   time.Time
	Attributes authz.Attributes
}

// Begin makes a record of a request, or nil when the policy wants none.
func (l *Log) Begin(q Request) *Record {
	if l == nil {
		return nil
	}
	d := l.cfg.Policy.decide(&q.Attributes)
	if d.level == LevelNone {
		return nil
	}
	if len(q.UserAgent) > maxUserAgent {
		q.UserAgent = q.UserAgent[:maxUserAgent] + "...TRUNCATED"
	}
	a := &q.Attributes
	r := &Record{log: l, decision: d, event: Event{
		TypeMeta: metav1.TypeMeta{Kind: "Event", APIVersion: apiVersion}, Level: d.level, AuditID: types.UID(q.ID), RequestURI: q.URI, Verb: a.Verb,
		User: a.User.Info(), SourceIPs: q.SourceIPs, UserAgent: q.UserAgent, RequestReceivedTimestamp: metav1.NewMicroTime(q.Received),
	}}
	if a.Path == "" {
		r.event.ObjectRef = &ObjectReference{
			Resource: a.Resource, Namespace: a.Namespace, Name: a.Name, APIGroup: a.Group, APIVersion: a.Version, Subresource: a.Subresource,
		}
	}
	r.change(func() { r.emit(StageRequestReceived) })
	return r
}
