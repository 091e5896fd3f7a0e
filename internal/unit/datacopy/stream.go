package datacopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// maxSilence is several times the interval of the agent's KeepAlive frames.
const maxSilence = time.Minute

// Pool is a kind of agents, with the units that they run.
type Pool struct {
	Client client.Client
	Agents *kind.Kind
	Runs   []agent.AnyUnits
}

// Progress has the fields of controlplane.DataProgress.
type Progress struct {
	Bytes int64
	Note  string
}

// declared returns the declaration of the units with a resource.
func (p Pool) declared(resource string) (agent.Units[kind.Instance], error) {
	for _, units := range p.Runs {
		if units != nil && units.Untyped().Kind.Kind() != nil && units.Untyped().Kind.Kind().String() == resource {
			return units.Untyped(), nil
		}
	}
	return agent.Units[kind.Instance]{}, fmt.Errorf("%s is not among the Runs of %s", resource, p.Agents)
}

// stream is the client's end of agentapi.ArchiveSubresource. Canceling its context closes it.
type stream struct {
	*duplex.Sender
	agent  string
	output io.Reader
	fail   context.CancelCauseFunc // cancels the context
}

func (p Pool) open(ctx context.Context, fail context.CancelCauseFunc, agentName string, request agentapi.ArchiveRequest) (*stream, error) {
	if _, err := client.For(p.Client, kind.Untyped(p.Agents)).Get(ctx, "", agentName); err != nil {
		return nil, err
	}
	text, _ := json.Marshal(request) // cannot fail
	input, sent := io.Pipe()
	duplex.CloseOnCancel(ctx, sent)
	response, err := p.Client.Do(ctx, &client.Request{
		Verb: client.Create, Kind: p.Agents, Name: agentName, Subresource: agentapi.ArchiveSubresource,
		Call: &kind.Call{Query: url.Values{agentapi.ArchiveParameter: {string(text)}}, Input: input},
	})
	switch {
	case err != nil:
		return nil, err
	case response.Body == nil:
		return nil, fmt.Errorf("the client, a %T, does not support Request.Call", p.Client)
	}
	duplex.CloseOnCancel(ctx, response.Body)
	return &stream{Sender: duplex.NewSender(sent), agent: agentName, output: response.Body, fail: fail}, nil
}

// receive passes the agent's frames to handle, until the result arrives. handle must not keep the data.
func (s *stream) receive(ctx context.Context, handle func(channel byte, data []byte) error) (result agentapi.ArchiveResult, _ error) {
	silence := time.AfterFunc(maxSilence, func() { s.fail(fmt.Errorf("nothing has arrived from %s for %s", s.agent, maxSilence)) })
	for buffer := make([]byte, 64<<10); ; {
		silence.Reset(maxSilence)
		channel, data, err := duplex.ReadFrameInto(s.output, buffer)
		silence.Stop() // the wait for a slow writer does not count
		switch {
		case ctx.Err() != nil:
			return result, context.Cause(ctx)
		case err != nil:
			return result, fmt.Errorf("the stream to %s broke: %w", s.agent, err)
		case channel == duplex.Exit:
			if err = json.Unmarshal(data, &result); result.Error != "" {
				err = errors.New(s.agent + ": " + result.Error)
			}
			return result, err
		}
		if err := handle(channel, data); err != nil {
			return result, err
		}
	}
}

// reporter calls a function of the application from one goroutine at a time, and not after close.
type reporter struct {
	turn   chan struct{} // has a value while the other fields are in use
	report func(Progress)
	bytes  int64
}

func newReporter(report func(Progress)) *reporter {
	return &reporter{turn: make(chan struct{}, 1), report: report}
}

func (r *reporter) add(bytes int, note string) {
	r.turn <- struct{}{}
	defer func() { <-r.turn }()
	if r.bytes += int64(bytes); r.report != nil {
		r.report(Progress{Bytes: r.bytes, Note: note})
	}
}

func (r *reporter) close() {
	r.turn <- struct{}{}
	r.report = nil
	<-r.turn
}
