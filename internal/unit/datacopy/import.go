package datacopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	pollInterval = 500 * time.Millisecond

	// listingTimeout lets an agent repeat its report after a few heartbeats.
	listingTimeout = time.Minute
)

// Import creates unowned data on an agent, which is listed under the name of a unit, and returns its ID. report may be nil.
func (p Pool) Import(ctx context.Context, from io.Reader, agentName string, unit Unit, report func(Progress)) (id string, _ error) {
	owner, err := p.ownerNamed(unit)
	if err != nil {
		return "", err
	}
	progress := newReporter(report)
	defer progress.close()
	streaming, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s, err := p.open(streaming, fail, agentName, agentapi.ArchiveRequest{Import: &owner})
	if err != nil {
		return "", err
	}
	go s.send(from, progress) // a read cannot be canceled
	result, err := s.receive(streaming, func(byte, []byte) error { return nil })
	if err != nil {
		return "", err
	}
	if !result.Verified {
		progress.add(0, "this is an ordinary tar file without a count and a digest: it is not truncated, but its content was not verified")
	}
	if len(result.Skipped) > 0 {
		progress.add(0, fmt.Sprintf("skipped extended attributes and ACLs that the machine does not support, such as %q", result.Skipped))
	}
	if result.Owner != "" && result.Owner != owner.Describe() {
		progress.add(0, fmt.Sprintf("Warning: the archive has the data of %q, and not of %q", result.Owner, owner.Describe()))
	}
	return result.Imported.Name(), p.awaitListing(ctx, result.Imported, agentName)
}

func (p Pool) ownerNamed(unit Unit) (owner agentapi.DataOwner, _ error) {
	if unit.Kind == nil {
		return owner, errors.New("the kind of the unit is required")
	}
	if _, err := p.declared(unit.Kind.String()); err != nil {
		return owner, err
	}
	if problems := validation.IsDNS1123Subdomain(unit.Name); len(problems) > 0 {
		return owner, fmt.Errorf("%q is not the name of a unit: %s", unit.Name, strings.Join(problems, "; "))
	}
	valid := unit.Namespace == ""
	if unit.Kind.Namespaced {
		valid = len(validation.IsDNS1123Label(unit.Namespace)) == 0
	}
	if !valid {
		return owner, fmt.Errorf("%s cannot have the namespace %q", unit.Kind, unit.Namespace)
	}
	return agentapi.DataOwner{Resource: unit.Kind.String(), Namespace: unit.Namespace, Name: unit.Name}, nil
}

// send marks the end of the archive only if all of it was read.
func (s *stream) send(archive io.Reader, progress *reporter) {
	for buffer := make([]byte, 60<<10); ; {
		n, err := archive.Read(buffer)
		if n > 0 {
			if s.Send(duplex.Stdin, buffer[:n]) != nil {
				return // the output shows why
			}
			progress.add(n, "")
		}
		if err == io.EOF { // a wrapped io.EOF is not the end
			_ = s.Send(duplex.Stdin, nil) // likewise
			return
		} else if err != nil {
			s.fail(fmt.Errorf("read the archive: %w", err))
			return
		}
	}
}

// awaitListing returns once the directory can be adopted.
func (p Pool) awaitListing(ctx context.Context, dir agentapi.DataDirectory, agentName string) error {
	ctx, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	for {
		_, err := client.For(p.Client, kind.Lease).Get(ctx, agentapi.LeaseNamespace, dir.Owner.Lease())
		if err == nil {
			return nil
		}
		if !rungroup.Sleep(ctx, pollInterval) {
			const text = `%s has the data as %s, but "data list" does not show it yet (it shows at most %d directories of a machine): %w`
			return fmt.Errorf(text, agentName, dir.Name(), agentapi.MaxReportedData, err)
		}
	}
}
