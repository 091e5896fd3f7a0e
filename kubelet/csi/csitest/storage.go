package csitest

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Name is the default driver name.
const Name = "csitest.example.com"

// Config configures a [Storage]. Dir is required. Every capability except MountGroup is enabled by default.
type Config struct {
	// Name is the driver name. Empty means [Name].
	Name string

	// Dir is the directory that holds volume data.
	Dir string

	// Capacity is the total capacity in bytes, per topology segment if nodes have a topology. Zero means 1 TiB.
	Capacity int64

	// MaxVolumes is the maximum number of volumes attached to one node. Zero means no limit.
	MaxVolumes int64

	// NoAttach disables attaching: volumes are usable without ControllerPublishVolume.
	NoAttach bool

	// NoStage disables staging: volumes are published without NodeStageVolume.
	NoStage bool

	// NoExpansion disables volume expansion. NoNodeExpansion disables only NodeExpandVolume, so that the Controller
	// service expands volumes on its own.
	NoExpansion, NoNodeExpansion bool

	// NoSingleWriter disables the SINGLE_NODE_MULTI_WRITER capability, so that the driver does not distinguish
	// SINGLE_NODE_SINGLE_WRITER from SINGLE_NODE_WRITER.
	NoSingleWriter bool

	// MountGroup enables the VOLUME_MOUNT_GROUP capability: the Node service applies the pod's fsGroup itself.
	MountGroup bool

	// Links makes the driver use symbolic links even if the process is allowed to mount.
	Links bool
}

// Storage is a fake storage system. It implements the CSI Identity and Controller services. Create one with [New].
type Storage struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	config Config

	mu        sync.Mutex // only held briefly
	volumes   map[string]*volume
	snapshots map[string]*csi.Snapshot
	nodes     map[string]*Node
	busy      map[string]bool
	calls     []Call
	fault     Fault
	torn      []string
}

// volume is the state of a volume. It is guarded by the mutex.
type volume struct {
	spec      *csi.Volume
	block     bool
	mutable   map[string]string
	attached  map[string]*csi.ControllerPublishVolumeRequest // by node
	usable    int64                                          // file system size: less than the capacity until a node expands it
	ephemeral bool                                           // created by a node for one pod
}

// New returns a Storage with no volumes and no nodes.
func New(c Config) *Storage {
	c.Name = cmp.Or(c.Name, Name)
	c.Capacity = cmp.Or(c.Capacity, 1<<40)
	return &Storage{config: c, volumes: map[string]*volume{}, snapshots: map[string]*csi.Snapshot{}, nodes: map[string]*Node{}, busy: map[string]bool{}}
}

// Call records one call to the driver.
type Call struct {
	Method  string // for example, NodeStageVolume
	Volume  string // volume ID, or the name of the volume to create; empty if the call has no volume
	Node    string // node whose Node service was called, or that a Controller call refers to
	Request proto.Message
	Err     error // error returned to the caller
}

func (c Call) String() string { return c.Method + " " + c.Volume }

// Fault is a hook that injects failures into mutating calls. It is called with done set to false before the operation,
// and again with done set to true if the operation succeeded. An error that it returns is returned to the caller. It
// may block; ctx is done when the caller gives up.
type Fault func(ctx context.Context, c Call, done bool) error

// SetFault replaces the fault hook. A nil f removes it.
func (s *Storage) SetFault(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// Calls returns the mutating calls received so far, including failed ones, oldest first.
func (s *Storage) Calls() []Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.calls)
}

// Torn returns the volumes that were detached from a node while still mounted there. On a running machine, that would
// corrupt their data.
func (s *Storage) Torn() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.torn)
}

// Volumes returns the sorted IDs of all volumes.
func (s *Storage) Volumes() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.volumes))
}

// Attached returns the sorted IDs of the nodes to which a volume is attached.
func (s *Storage) Attached(id string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := s.volumes[id]; v != nil {
		return slices.Sorted(maps.Keys(v.attached))
	}
	return nil
}

// Data returns the path of a volume's data: a directory, or a file for a block volume.
func (s *Storage) Data(id string) string { return filepath.Join(s.config.Dir, "volumes", id) }

// serve runs a mutating call. It records the call, serializes it by key, and runs the fault hook.
func serve[T any](ctx context.Context, s *Storage, key string, c Call, work func() (T, error)) (T, error) {
	s.mu.Lock()
	at, fault, busy := len(s.calls), s.fault, s.busy[key]
	s.calls = append(s.calls, c)
	s.busy[key] = true
	s.mu.Unlock()
	var out, none T
	var err error
	switch {
	case busy:
		err = status.Errorf(codes.Aborted, "an operation for %s is under way", key)
	case fault != nil:
		err = fault(ctx, c, false)
	}
	if err == nil {
		out, err = work()
		if err == nil && fault != nil {
			err = fault(ctx, c, true)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy[key] = busy
	s.calls[at].Err = err
	if err != nil {
		return none, err
	}
	return out, nil
}

func missing(what string) error { return status.Errorf(codes.InvalidArgument, "%s is required", what) }

func unknown(what, id string) error {
	return status.Errorf(codes.NotFound, "there is no %s %q", what, id)
}

// find returns a volume's record.
func (s *Storage) find(id string) (*volume, error) {
	if v := s.volumes[id]; v != nil {
		return v, nil
	}
	return nil, unknown("volume", id)
}

// GetPluginInfo implements csi.IdentityServer.
func (s *Storage) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: s.config.Name, VendorVersion: "1"}, nil
}

// Probe implements csi.IdentityServer.
func (s *Storage) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

// GetPluginCapabilities implements csi.IdentityServer.
func (s *Storage) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	out := &csi.GetPluginCapabilitiesResponse{}
	service := func(t csi.PluginCapability_Service_Type) {
		out.Capabilities = append(out.Capabilities, &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}})
	}
	service(csi.PluginCapability_Service_CONTROLLER_SERVICE)
	if len(s.segments()) > 0 {
		service(csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS)
	}
	if !s.config.NoExpansion {
		out.Capabilities = append(out.Capabilities, &csi.PluginCapability{Type: &csi.PluginCapability_VolumeExpansion_{
			VolumeExpansion: &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE},
		}})
	}
	return out, nil
}

// segments returns the distinct topologies of the nodes, in a stable order.
func (s *Storage) segments() []map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []map[string]string
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		own := s.nodes[id].segments
		if len(own) > 0 && !slices.ContainsFunc(out, func(m map[string]string) bool { return maps.Equal(m, own) }) {
			out = append(out, own)
		}
	}
	return out
}
