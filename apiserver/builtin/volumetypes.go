package builtin

import (
	"fmt"
	"net"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// volumeTypes checks that a volume, of a pod or a persistent one, has one type, and that this one is complete.
type volumeTypes struct {
	at    *field.Path
	count int
	errs  field.ErrorList
}

// one checks a type if it is given. name is its field.
func (t *volumeTypes) one(given bool, name string, check func(at *field.Path) field.ErrorList) {
	t.named(given, name, name, check)
}

// named is one for types that errors call otherwise when they are one too many.
func (t *volumeTypes) named(given bool, surplus, name string, check func(at *field.Path) field.ErrorList) {
	switch {
	case !given:
	case t.count > 0:
		t.errs = append(t.errs, field.Forbidden(t.at.Child(surplus), "may not specify more than 1 volume type"))
	default:
		t.count++
		t.errs = append(t.errs, check(t.at.Child(name))...)
	}
}

// done gives what is wrong.
func (t *volumeTypes) done() field.ErrorList {
	if t.count == 0 {
		t.errs = append(t.errs, field.Required(t.at, "must specify a volume type"))
	}
	return t.errs
}

// needs reports fields that are empty; after at come names and values in turn.
func needs(at *field.Path, namesAndValues ...string) field.ErrorList {
	var errs field.ErrorList
	for i := 0; i < len(namesAndValues); i += 2 {
		if namesAndValues[i+1] == "" {
			errs = append(errs, field.Required(at.Child(namesAndValues[i]), ""))
		}
	}
	return errs
}

func validateHostPath(h *corev1.HostPathVolumeSource, at *field.Path) field.ErrorList {
	if h.Path == "" {
		return needs(at, "path", "")
	}
	errs := noDots(h.Path, at.Child("path"))
	if h.Type != nil {
		errs = append(errs, supported(*h.Type, at.Child("type"), corev1.HostPathUnset, corev1.HostPathBlockDev, corev1.HostPathCharDev, corev1.HostPathDirectory,
			corev1.HostPathDirectoryOrCreate, corev1.HostPathFile, corev1.HostPathFileOrCreate, corev1.HostPathSocket)...)
	}
	return errs
}

// validateDisk is for the disks of clouds that may be cut into partitions.
func validateDisk(name, id string, partition int32, at *field.Path) field.ErrorList {
	errs := needs(at, name, id)
	if partition < 0 || partition > 255 {
		errs = append(errs, field.Invalid(at.Child("partition"), partition, validation.InclusiveRangeError(1, 255)))
	}
	return errs
}

func validateNFS(n *corev1.NFSVolumeSource, at *field.Path) field.ErrorList {
	errs := needs(at, "server", n.Server, "path", n.Path)
	if !path.IsAbs(n.Path) {
		errs = append(errs, field.Invalid(at.Child("path"), n.Path, "must be an absolute path"))
	}
	return errs
}

// iscsi is what a pod's and a persistent iSCSI volume have in common.
type iscsi struct {
	portal, target string
	initiator      *string
	lun            int32
	chap, secret   bool
	format         string // said of names that begin with nothing known
}

// storageName says what is wrong with the name of an iSCSI node. Source: RFC 3720, section 3.2.6.3.
func storageName(name, format string) string {
	form, ok := storageNames()[name[:min(3, len(name))]]
	switch {
	case !ok:
		return format
	case !form.MatchString(name):
		return "must be valid format"
	}
	return ""
}

var storageNames = sync.OnceValue(func() map[string]*regexp.Regexp {
	return map[string]*regexp.Regexp{
		"iqn": regexp.MustCompile(`iqn\.\d{4}-\d{2}\.([[:alnum:]-.]+)(:[^,;*&$|\s]+)$`),
		"eui": regexp.MustCompile(`^eui.[[:alnum:]]{16}$`),
		"naa": regexp.MustCompile(`^naa.[[:alnum:]]{32}$`),
	}
})

func (v iscsi) validate(at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if v.target == "" {
		errs = append(errs, field.Required(at.Child("iqn"), ""))
	} else if msg := storageName(v.target, v.format); msg != "" {
		errs = append(errs, field.Invalid(at.Child("iqn"), v.target, msg))
	}
	if v.lun < 0 || v.lun > 255 {
		errs = append(errs, field.Invalid(at.Child("lun"), v.lun, validation.InclusiveRangeError(0, 255)))
	}
	if v.chap && !v.secret {
		errs = append(errs, field.Required(at.Child("secretRef"), ""))
	}
	return errs
}

func (v iscsi) validateInitiator(at *field.Path) field.ErrorList {
	if v.initiator == nil {
		return nil
	}
	if msg := storageName(*v.initiator, v.format); msg != "" {
		return field.ErrorList{field.Invalid(at.Child("initiatorname"), *v.initiator, msg)}
	}
	return nil
}

// maxInitiator bounds what the two make together on a node. Source: kube-apiserver.
const maxInitiator = 64

func (v iscsi) tooLong(volume string, at *field.Path, value string) field.ErrorList {
	if v.initiator == nil || len(volume+":"+v.portal) <= maxInitiator {
		return nil
	}
	return field.ErrorList{field.Invalid(at, value, "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.")}
}

func validateFC(f *corev1.FCVolumeSource, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	names := at.Child("targetWWNs")
	if len(f.TargetWWNs)+len(f.WWIDs) == 0 {
		errs = append(errs, field.Required(names, "must specify either targetWWNs or wwids, but not both"))
	}
	if len(f.TargetWWNs) > 0 && len(f.WWIDs) > 0 {
		errs = append(errs, field.Invalid(names, f.TargetWWNs, "targetWWNs and wwids can not be specified simultaneously"))
	}
	switch {
	case len(f.TargetWWNs) == 0:
	case f.Lun == nil:
		errs = append(errs, field.Required(at.Child("lun"), "lun is required if targetWWNs is specified"))
	case *f.Lun < 0 || *f.Lun > 255:
		errs = append(errs, field.Invalid(at.Child("lun"), *f.Lun, validation.InclusiveRangeError(0, 255)))
	}
	return errs
}

func validateFlocker(f *corev1.FlockerVolumeSource, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	switch {
	case f.DatasetName == "" && f.DatasetUUID == "":
		errs = append(errs, field.Required(at, "one of datasetName and datasetUUID is required"))
	case f.DatasetName != "" && f.DatasetUUID != "":
		errs = append(errs, field.Invalid(at, "resource", "datasetName and datasetUUID can not be specified simultaneously"))
	}
	if strings.Contains(f.DatasetName, "/") {
		errs = append(errs, field.Invalid(at.Child("datasetName"), f.DatasetName, "must not contain '/'"))
	}
	return errs
}

func validateQuobyte(q *corev1.QuobyteVolumeSource, at *field.Path) field.ErrorList {
	const pairs = "must be a host:port pair or multiple pairs separated by commas"
	var errs field.ErrorList
	switch {
	case q.Registry == "":
		errs = append(errs, field.Required(at.Child("registry"), pairs))
	case len(q.Tenant) >= 65:
		errs = append(errs, field.Required(at.Child("tenant"), "must be a UUID and may not exceed a length of 64 characters"))
	default:
		for pair := range strings.SplitSeq(q.Registry, ",") {
			if _, _, err := net.SplitHostPort(pair); err != nil {
				errs = append(errs, field.Invalid(at.Child("registry"), q.Registry, pairs))
			}
		}
	}
	return append(errs, needs(at, "volume", q.Volume)...)
}

// validateMonitors wants the addresses of a Ceph cluster.
func validateMonitors(list []string, at *field.Path) field.ErrorList {
	if len(list) == 0 {
		return needs(at, "monitors", "")
	}
	return nil
}

// validateFlex refuses options whose names are Kubernetes' own.
func validateFlex(driver string, options map[string]string, at *field.Path) field.ErrorList {
	errs := needs(at, "driver", driver)
	for key := range sorted(options) {
		domain, _, _ := strings.Cut(key, "/")
		domain = "." + strings.ToLower(domain)
		if strings.HasSuffix(domain, ".kubernetes.io") || strings.HasSuffix(domain, ".k8s.io") {
			errs = append(errs, field.Invalid(at.Child("options").Key(key), key, "kubernetes.io and k8s.io namespaces are reserved"))
		}
	}
	return errs
}

func validateAzureDisk(d *corev1.AzureDiskVolumeSource, at *field.Path) field.ErrorList {
	errs := needs(at, "diskName", d.DiskName, "diskURI", d.DataDiskURI)
	if d.CachingMode != nil {
		errs = append(errs, supported(*d.CachingMode, at.Child("cachingMode"), corev1.AzureDataDiskCachingNone, corev1.AzureDataDiskCachingReadOnly, corev1.AzureDataDiskCachingReadWrite)...)
	}
	if d.Kind == nil {
		return errs
	}
	errs = append(errs, supported(*d.Kind, at.Child("kind"), corev1.AzureDedicatedBlobDisk, corev1.AzureManagedDisk, corev1.AzureSharedBlobDisk)...)
	prefix, form := "https://", "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"
	if *d.Kind == corev1.AzureManagedDisk {
		prefix, form = "/subscriptions/", "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}"
	}
	if !strings.HasPrefix(d.DataDiskURI, prefix) {
		errs = append(errs, field.NotSupported(at.Child("diskURI"), d.DataDiskURI, []string{form}))
	}
	return errs
}

func validateStorageOS(volume, namespace string, at *field.Path) field.ErrorList {
	return slices.Concat(needName(volume, at.Child("volumeName"), dnsLabel), mayName(namespace, at.Child("volumeNamespace"), dnsLabel))
}

// inside wants a relative path that stays in its directory. Its first part may not begin with two dots: those names are the agent's.
func inside(p string, at *field.Path) field.ErrorList {
	errs := below(p, at)
	if strings.HasPrefix(p, "..") && !strings.HasPrefix(p, "../") {
		errs = append(errs, field.Invalid(at, p, "must not start with '..'"))
	}
	return errs
}

// below wants a relative path without steps back.
func below(p string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	if path.IsAbs(p) {
		errs = append(errs, field.Invalid(at, p, "must be a relative path"))
	}
	return append(errs, noDots(p, at)...)
}

func noDots(p string, at *field.Path) field.ErrorList {
	if slices.Contains(strings.Split(p, "/"), "..") {
		return field.ErrorList{field.Invalid(at, p, "must not contain '..'")}
	}
	return nil
}

func fileMode(mode *int32, at *field.Path) field.ErrorList {
	if mode != nil && (*mode < 0 || *mode > 0o777) {
		return field.ErrorList{field.Invalid(at, *mode, "must be a number between 0 and 0777 (octal), both inclusive")}
	}
	return nil
}

// bundleReference checks the name of a ClusterTrustBundle: one of a signer begins with the signer's.
func bundleReference(name string) []string {
	i := strings.LastIndex(name, ":")
	switch {
	case i == 0:
		return []string{`ClusterTrustBundle without signer name must not have ":" in its name`}
	case i > 0 && strings.Contains(name[:i], "/"):
		return []string{fmt.Sprintf("ClusterTrustBundle for signerName %s must be named with prefix %s:",
			strings.ReplaceAll(name[:i], ":", "/"), strings.ReplaceAll(name[:i], "/", ":"))}
	}
	return dnsSubdomain(name[i+1:])
}

func prefixed(prefix string, msgs []string) []string {
	out := make([]string, len(msgs))
	for i, msg := range msgs {
		out[i] = fmt.Sprintf("%s: %s", prefix, msg)
	}
	return out
}
