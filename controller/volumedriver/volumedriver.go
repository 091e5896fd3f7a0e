package volumedriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

// Config configures the controllers for one CSI driver. Name and exactly one of Controller and Conn are required.
type Config struct {
	// Name is the driver name, as returned by GetPluginInfo. StorageClasses use it as their provisioner.
	Name string

	// Controller is the Controller service of an in-process driver.
	Controller csi.ControllerServer

	// Conn is a connection to the Controller service of an external driver, for example from
	// grpc.NewClient("unix:///run/disks.sock", ...). The caller is responsible for closing it.
	Conn grpc.ClientConnInterface

	Timeout       time.Duration // limit for each call to the driver; 0 means one minute
	Workers       int           // concurrency of each operation (provision, attach and so on); 0 means 10
	CapacityEvery time.Duration // interval between polls of the remaining capacity; 0 means one minute
}

// Validate returns an error if the configuration is invalid. [New] performs the same checks.
func (c *Config) Validate() error {
	if msgs := validation.IsDNS1123Subdomain(strings.ToLower(c.Name)); len(msgs) > 0 || len(c.Name) > 63 {
		return fmt.Errorf("volumedriver: Config.Name: %q, want the name from the driver's GetPluginInfo, "+
			"such as disks.example.com, of at most 63 characters", c.Name)
	}
	if (c.Controller == nil) == (c.Conn == nil) {
		return fmt.Errorf("volumedriver: Config of %s: want either Controller or Conn", c.Name)
	}
	if c.Timeout < 0 || c.Workers < 0 || c.CapacityEvery < 0 {
		return fmt.Errorf("volumedriver: Config of %s: Timeout, Workers and CapacityEvery must not be negative", c.Name)
	}
	return nil
}

// ability is an optional capability of a driver.
type ability = csi.ControllerServiceCapability_RPC_Type

type driver struct {
	cfg      Config
	service  csi.ControllerClient
	recorder *controller.Recorder

	claimClient      client.Typed[*corev1.PersistentVolumeClaim]
	volumeClient     client.Typed[*corev1.PersistentVolume]
	attachmentClient client.Typed[*storagev1.VolumeAttachment]
	driverClient     client.Typed[*storagev1.CSIDriver]
	capacityClient   client.Typed[*storagev1.CSIStorageCapacity]
	secretClient     client.Typed[*corev1.Secret]

	claims      *controller.Informer[*corev1.PersistentVolumeClaim]
	volumes     *controller.Informer[*corev1.PersistentVolume]
	classes     *controller.Informer[*storagev1.StorageClass]
	attributes  *controller.Informer[*storagev1.VolumeAttributesClass]
	nodes       *controller.Informer[*corev1.Node]
	hosts       *controller.Informer[*storagev1.CSINode]
	drivers     *controller.Informer[*storagev1.CSIDriver]
	attachments *controller.Informer[*storagev1.VolumeAttachment]
	capacities  *controller.Informer[*storagev1.CSIStorageCapacity]

	mu  sync.Mutex
	can map[ability]bool // nil before the driver has been asked
}

const byVolume = "volumedriver-volume" // attachments by their volume

// New registers the controllers for a driver with m. A volume binder (controller/volumebinding) and an attach/detach
// controller (controller/volumeattachment) must also be running.
func New(m *controller.Manager, cfg Config) error {
	if m == nil {
		return errors.New("volumedriver: the manager is nil")
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.Timeout, cfg.Workers, cfg.CapacityEvery = cmp.Or(cfg.Timeout, time.Minute), cmp.Or(cfg.Workers, 10), cmp.Or(cfg.CapacityEvery, time.Minute)
	if cfg.Conn == nil {
		cfg.Conn = local{cfg.Controller}
	}
	c := m.Client()
	d := &driver{
		cfg: cfg, service: csi.NewControllerClient(cfg.Conn), recorder: m.Recorder(cfg.Name),
		claimClient: client.For(c, kind.PersistentVolumeClaim), volumeClient: client.For(c, kind.PersistentVolume), attachmentClient: client.For(c, kind.VolumeAttachment),
		driverClient: client.For(c, kind.CSIDriver), capacityClient: client.For(c, kind.CSIStorageCapacity), secretClient: client.For(c, kind.Secret),
		claims: controller.InformerFor(m, kind.PersistentVolumeClaim), volumes: controller.InformerFor(m, kind.PersistentVolume),
		classes: controller.InformerFor(m, kind.StorageClass), attributes: controller.InformerFor(m, kind.VolumeAttributesClass), nodes: controller.InformerFor(m, kind.Node),
		hosts: controller.InformerFor(m, kind.CSINode), drivers: controller.InformerFor(m, kind.CSIDriver), attachments: controller.InformerFor(m, kind.VolumeAttachment),
		capacities: controller.InformerFor(m, kind.CSIStorageCapacity),
	}
	if err := d.attachments.AddIndex(byVolume, func(a *storagev1.VolumeAttachment) []string { return []string{persistent.AttachedVolume(a)} }); err != nil {
		return err
	}
	return d.register(m)
}

// register adds a controller for each function of the sidecars.
func (d *driver) register(m *controller.Manager) error {
	var errs []error
	add := func(what string, reconcile controller.ReconcilerFunc, sources ...controller.Source) *controller.Controller {
		c, err := controller.New(m, d.cfg.Name+"-"+what, reconcile, controller.Config{Workers: d.cfg.Workers, BaseDelay: time.Second}, sources...)
		errs = append(errs, err)
		return c
	}
	registrar := add("registrar", d.announce, controller.For(kind.CSIDriver, controller.Where(func(_, now *storagev1.CSIDriver) bool { return now == nil })))
	add("provisioner", d.provision, controller.For(kind.PersistentVolumeClaim, controller.Where(orderChanged)),
		controller.Watches(kind.CSINode, d.claimsFor),
		controller.Watches(kind.PersistentVolume, claimOf, controller.Where(func(_, now *corev1.PersistentVolume) bool { return now == nil })))
	add("remover", d.remove, controller.For(kind.PersistentVolume), controller.Watches(kind.VolumeAttachment, func(a *storagev1.VolumeAttachment) []controller.Key {
		return []controller.Key{{Name: persistent.AttachedVolume(a)}}
	}, controller.Where(func(_, now *storagev1.VolumeAttachment) bool { return now == nil })))
	add("attacher", d.attach, controller.For(kind.VolumeAttachment, controller.Where(func(old, now *storagev1.VolumeAttachment) bool {
		return now != nil && (old == nil || (old.DeletionTimestamp == nil && now.DeletionTimestamp != nil))
	})), controller.Watches(kind.CSINode, d.attachmentsOf))
	// The volume informer may lag behind the claim informer.
	bound := controller.Watches(kind.PersistentVolume, claimOf, controller.Where(func(old, now *corev1.PersistentVolume) bool {
		return now != nil && (old == nil || !equality.Semantic.DeepEqual(old.Spec.ClaimRef, now.Spec.ClaimRef))
	}))
	add("resizer", d.grow, controller.For(kind.PersistentVolumeClaim, controller.Where(sizeChanged)), bound)
	add("modifier", d.modify, controller.For(kind.PersistentVolumeClaim, controller.Where(attributesChanged)), bound,
		controller.Watches(kind.VolumeAttributesClass, d.waitingFor, controller.Where(func(old, _ *storagev1.VolumeAttributesClass) bool { return old == nil })))
	add("capacity", d.measure, controller.For(kind.StorageClass), controller.Watches(kind.CSINode, d.classesFor),
		controller.Watches(kind.PersistentVolume, classOf, controller.Where(func(old, now *corev1.PersistentVolume) bool { return old == nil || now == nil })))
	if err := errors.Join(errs...); err != nil {
		return err
	}
	registrar.Enqueue(controller.Key{Name: d.cfg.Name})
	return nil
}

// call returns a context with the timeout for a call to the driver.
func (d *driver) call(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d.cfg.Timeout)
}

// abilities returns the driver's capabilities, which are cached after the first successful call.
func (d *driver) abilities(ctx context.Context) (map[ability]bool, error) {
	d.mu.Lock()
	can := d.can
	d.mu.Unlock()
	if can != nil {
		return can, nil
	}
	ctx, cancel := d.call(ctx)
	defer cancel()
	out, err := d.service.ControllerGetCapabilities(ctx, &csi.ControllerGetCapabilitiesRequest{})
	if err != nil {
		return nil, fmt.Errorf("driver %s: ControllerGetCapabilities: %w", d.cfg.Name, err)
	}
	can = map[ability]bool{}
	for _, c := range out.Capabilities {
		can[c.GetRpc().GetType()] = true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.can = can
	return can, nil
}

// announce creates the driver's CSIDriver object, unless it exists.
func (d *driver) announce(ctx context.Context, key controller.Key) (controller.Result, error) {
	if _, ok := d.drivers.Get("", key.Name); ok || key.Name != d.cfg.Name {
		return controller.Result{}, nil
	}
	can, err := d.abilities(ctx)
	if err != nil {
		return controller.Result{}, err
	}
	_, err = d.driverClient.Create(ctx, &storagev1.CSIDriver{
		ObjectMeta: metav1.ObjectMeta{Name: d.cfg.Name},
		Spec: storagev1.CSIDriverSpec{
			AttachRequired:  new(can[csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME]),
			StorageCapacity: new(can[csi.ControllerServiceCapability_RPC_GET_CAPACITY]),
		},
	})
	if apierrors.IsAlreadyExists(err) {
		return controller.Result{}, nil
	}
	return controller.Result{}, err
}

// secret returns the data of the Secret for a call to the driver. A nil ref means no Secret.
func (d *driver) secret(ctx context.Context, ref *corev1.SecretReference) (map[string]string, error) {
	if ref == nil || ref.Name == "" {
		return nil, nil
	}
	s, err := d.secretClient.Get(ctx, ref.Namespace, ref.Name)
	if err != nil {
		return nil, fmt.Errorf("secret %s/%s: %w", ref.Namespace, ref.Name, err)
	}
	out := make(map[string]string, len(s.Data))
	for key, value := range s.Data {
		out[key] = string(value)
	}
	return out, nil
}

// capabilityOf returns the capability of an existing volume, with the widest of its access modes.
func capabilityOf(v *corev1.PersistentVolume, counts bool) *csi.VolumeCapability {
	mode := csivolume.AccessMode(corev1.ReadWriteOnce, counts)
	for _, m := range []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOncePod, corev1.ReadWriteOnce, corev1.ReadOnlyMany, corev1.ReadWriteMany} {
		if slices.Contains(v.Spec.AccessModes, m) {
			mode = csivolume.AccessMode(m, counts)
		}
	}
	if slices.Contains(v.Spec.AccessModes, corev1.ReadOnlyMany) && slices.Contains(v.Spec.AccessModes, corev1.ReadWriteOnce) && !slices.Contains(v.Spec.AccessModes, corev1.ReadWriteMany) {
		mode = csi.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER
	}
	return csivolume.Capability(mode, isBlock(v.Spec.VolumeMode), v.Spec.CSI.FSType, v.Spec.MountOptions)
}

func isBlock(m *corev1.PersistentVolumeMode) bool {
	return m != nil && *m == corev1.PersistentVolumeBlock
}
