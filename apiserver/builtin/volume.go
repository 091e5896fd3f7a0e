package builtin

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/internal/gonames"
)

// checkVolumes checks the volumes and notes those without a fault, for the mounts. name is the pod's, which claims that are made for it
// begin with; it is empty in templates.
func (s *podScope) checkVolumes(volumes []corev1.Volume, name string, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	s.volumes = make(map[string]*corev1.Volume, len(volumes))
	for i := range volumes {
		v, here := &volumes[i], at.Index(i)
		bad := validateVolumeSource(v, name, here)
		bad = append(bad, needName(v.Name, here.Child("name"), dnsLabel)...)
		if _, ok := s.volumes[v.Name]; ok {
			bad = append(bad, field.Duplicate(here.Child("name"), v.Name))
		}
		if len(bad) == 0 {
			s.volumes[v.Name] = v
		}
		errs = append(errs, bad...)
		if c := v.PersistentVolumeClaim; c != nil && name != "" {
			for j := range volumes {
				if volumes[j].Ephemeral != nil && c.ClaimName == name+"-"+volumes[j].Name {
					errs = append(errs, field.Invalid(here.Child("persistentVolumeClaim", "claimName"), c.ClaimName, "must not reference a PVC that gets created for an ephemeral volume"))
				}
			}
		}
	}
	return errs
}

func validateVolumeSource(v *corev1.Volume, pod string, at *field.Path) field.ErrorList {
	t := volumeTypes{at: at}
	if v.EmptyDir != nil {
		t.count++
		if size := v.EmptyDir.SizeLimit; size != nil && size.Sign() < 0 {
			t.errs = append(t.errs, field.Forbidden(at.Child("emptyDir", "sizeLimit"), "SizeLimit field must be a valid resource quantity"))
		}
	}
	t.one(v.HostPath != nil, "hostPath", func(at *field.Path) field.ErrorList { return validateHostPath(v.HostPath, at) })
	t.one(v.GitRepo != nil, "gitRepo", func(at *field.Path) field.ErrorList {
		return append(needs(at, "repository", v.GitRepo.Repository), below(v.GitRepo.Directory, at.Child("directory"))...)
	})
	t.named(v.GCEPersistentDisk != nil, "gcePersistentDisk", "persistentDisk", func(at *field.Path) field.ErrorList {
		return validateDisk("pdName", v.GCEPersistentDisk.PDName, v.GCEPersistentDisk.Partition, at)
	})
	t.one(v.AWSElasticBlockStore != nil, "awsElasticBlockStore", func(at *field.Path) field.ErrorList {
		return validateDisk("volumeID", v.AWSElasticBlockStore.VolumeID, v.AWSElasticBlockStore.Partition, at)
	})
	t.one(v.Secret != nil, "secret", func(at *field.Path) field.ErrorList {
		return validateFiles("secretName", v.Secret.SecretName, v.Secret.DefaultMode, v.Secret.Items, at)
	})
	t.one(v.NFS != nil, "nfs", func(at *field.Path) field.ErrorList { return validateNFS(v.NFS, at) })
	t.one(v.ISCSI != nil, "iscsi", func(at *field.Path) field.ErrorList {
		i := iscsiOf(v.ISCSI)
		return append(append(needs(at, "targetPortal", i.portal), i.validate(at)...), i.validateInitiator(at)...)
	})
	if v.ISCSI != nil {
		t.errs = append(t.errs, iscsiOf(v.ISCSI).tooLong(v.Name, at.Child("name"), v.Name)...)
	}
	t.one(v.Glusterfs != nil, "glusterfs", func(at *field.Path) field.ErrorList {
		return needs(at, "endpoints", v.Glusterfs.EndpointsName, "path", v.Glusterfs.Path)
	})
	t.one(v.Flocker != nil, "flocker", func(at *field.Path) field.ErrorList { return validateFlocker(v.Flocker, at) })
	t.one(v.PersistentVolumeClaim != nil, "persistentVolumeClaim", func(at *field.Path) field.ErrorList {
		return needs(at, "claimName", v.PersistentVolumeClaim.ClaimName)
	})
	t.one(v.RBD != nil, "rbd", func(at *field.Path) field.ErrorList {
		return append(validateMonitors(v.RBD.CephMonitors, at), needs(at, "image", v.RBD.RBDImage)...)
	})
	t.one(v.Cinder != nil, "cinder", func(at *field.Path) field.ErrorList {
		return append(needs(at, "volumeID", v.Cinder.VolumeID), validateLocalSecret(v.Cinder.SecretRef, at.Child("secretRef"))...)
	})
	t.named(v.CephFS != nil, "cephFS", "cephfs", func(at *field.Path) field.ErrorList { return validateMonitors(v.CephFS.Monitors, at) })
	t.one(v.Quobyte != nil, "quobyte", func(at *field.Path) field.ErrorList { return validateQuobyte(v.Quobyte, at) })
	t.named(v.DownwardAPI != nil, "downwarAPI", "downwardAPI", func(at *field.Path) field.ErrorList {
		errs := fileMode(v.DownwardAPI.DefaultMode, at.Child("defaultMode"))
		for i := range v.DownwardAPI.Items {
			errs = append(errs, validateDownward(&v.DownwardAPI.Items[i], at)...)
		}
		return errs
	})
	t.one(v.FC != nil, "fc", func(at *field.Path) field.ErrorList { return validateFC(v.FC, at) })
	t.one(v.FlexVolume != nil, "flexVolume", func(at *field.Path) field.ErrorList {
		return validateFlex(v.FlexVolume.Driver, v.FlexVolume.Options, at)
	})
	t.one(v.ConfigMap != nil, "configMap", func(at *field.Path) field.ErrorList {
		return validateFiles("name", v.ConfigMap.Name, v.ConfigMap.DefaultMode, v.ConfigMap.Items, at)
	})
	t.one(v.AzureFile != nil, "azureFile", func(at *field.Path) field.ErrorList {
		return needs(at, "secretName", v.AzureFile.SecretName, "shareName", v.AzureFile.ShareName)
	})
	t.one(v.VsphereVolume != nil, "vsphereVolume", func(at *field.Path) field.ErrorList { return needs(at, "volumePath", v.VsphereVolume.VolumePath) })
	t.one(v.PhotonPersistentDisk != nil, "photonPersistentDisk", func(at *field.Path) field.ErrorList { return needs(at, "pdID", v.PhotonPersistentDisk.PdID) })
	t.one(v.PortworxVolume != nil, "portworxVolume", func(at *field.Path) field.ErrorList { return needs(at, "volumeID", v.PortworxVolume.VolumeID) })
	t.one(v.AzureDisk != nil, "azureDisk", func(at *field.Path) field.ErrorList { return validateAzureDisk(v.AzureDisk, at) })
	t.one(v.StorageOS != nil, "storageos", func(at *field.Path) field.ErrorList {
		return append(validateStorageOS(v.StorageOS.VolumeName, v.StorageOS.VolumeNamespace, at), validateLocalSecret(v.StorageOS.SecretRef, at.Child("secretRef"))...)
	})
	t.one(v.Projected != nil, "projected", func(at *field.Path) field.ErrorList {
		return append(fileMode(v.Projected.DefaultMode, at.Child("defaultMode")), validateProjected(v.Projected, at)...)
	})
	t.one(v.ScaleIO != nil, "scaleIO", func(at *field.Path) field.ErrorList {
		return needs(at, "gateway", v.ScaleIO.Gateway, "system", v.ScaleIO.System, "volumeName", v.ScaleIO.VolumeName)
	})
	t.one(v.CSI != nil, "csi", func(at *field.Path) field.ErrorList {
		errs := driverName(v.CSI.Driver, at.Child("driver"))
		if r := v.CSI.NodePublishSecretRef; r != nil {
			errs = append(errs, validateLocalSecret(r, at.Child("nodePublishSecretRef"))...)
			errs = append(errs, mayName(r.Name, at.Child("name"), dnsSubdomain)...)
		}
		return errs
	})
	t.one(v.Ephemeral != nil, "ephemeral", func(here *field.Path) field.ErrorList {
		errs := validateEphemeral(v.Ephemeral, here.Child("volumeClaimTemplate"))
		if claim := pod + "-" + v.Name; pod != "" && v.Name != "" {
			for _, msg := range dnsSubdomain(claim) {
				errs = append(errs, field.Invalid(at.Child("name"), v.Name, fmt.Sprintf("PVC name %q: %v", claim, msg)))
			}
		}
		return errs
	})
	t.one(v.Image != nil, "image", func(at *field.Path) field.ErrorList {
		return append(needs(at, "reference", v.Image.Reference), validatePullPolicy(v.Image.PullPolicy, at.Child("pullPolicy"))...)
	})
	return t.done()
}

func iscsiOf(i *corev1.ISCSIVolumeSource) iscsi {
	return iscsi{i.TargetPortal, i.IQN, i.InitiatorName, i.Lun, i.DiscoveryCHAPAuth || i.SessionCHAPAuth, i.SecretRef != nil, "must be valid format starting with iqn, eui, or naa"}
}

func validateLocalSecret(r *corev1.LocalObjectReference, at *field.Path) field.ErrorList {
	if r == nil {
		return nil
	}
	return needs(at, "name", r.Name)
}

// validateFiles is for volumes that show an object's keys as files.
func validateFiles(key, name string, mode *int32, items []corev1.KeyToPath, at *field.Path) field.ErrorList {
	errs := append(needs(at, key, name), fileMode(mode, at.Child("defaultMode"))...)
	for i := range items {
		errs = append(errs, validateItem(&items[i], at.Child("items").Index(i))...)
	}
	return errs
}

func validateItem(item *corev1.KeyToPath, at *field.Path) field.ErrorList {
	errs := needs(at, "key", item.Key, "path", item.Path)
	errs = append(errs, inside(item.Path, at.Child("path"))...)
	return append(errs, fileMode(item.Mode, at.Child("mode"))...)
}

func validateDownward(file *corev1.DownwardAPIVolumeFile, at *field.Path) field.ErrorList {
	errs := needs(at, "path", file.Path)
	errs = append(errs, inside(file.Path, at.Child("path"))...)
	switch {
	case file.FieldRef != nil:
		errs = append(errs, validateFieldRef(file.FieldRef, at.Child("fieldRef"), "metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid")...)
		if file.ResourceFieldRef != nil {
			errs = append(errs, field.Invalid(at, "resource", "fieldRef and resourceFieldRef can not be specified simultaneously"))
		}
	case file.ResourceFieldRef != nil:
		errs = append(errs, validateResourceFieldRef(file.ResourceFieldRef, true, at.Child("resourceFieldRef"))...)
	default:
		errs = append(errs, field.Required(at, "one of fieldRef and resourceFieldRef is required"))
	}
	return append(errs, fileMode(file.Mode, at.Child("mode"))...)
}

// validateProjected checks what is put together in one directory: no two files may have the same path.
func validateProjected(p *corev1.ProjectedVolumeSource, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	paths := make(map[string]bool)
	taken := func(path, value string) {
		if paths[path] {
			errs = append(errs, field.Invalid(at, value, "conflicting duplicate paths"))
		}
		paths[path] = true
	}
	items := func(name string, list []corev1.KeyToPath, here *field.Path) {
		errs = append(errs, needs(here, "name", name)...)
		for i := range list {
			errs = append(errs, validateItem(&list[i], here.Child("items").Index(i))...)
			if list[i].Path != "" {
				taken(list[i].Path, name)
			}
		}
	}
	for i := range p.Sources {
		s, here, count := &p.Sources[i], at.Child("sources").Index(i), 0
		if s.Secret != nil {
			count++
			items(s.Secret.Name, s.Secret.Items, here.Child("secret"))
		}
		if s.ConfigMap != nil {
			count++
			items(s.ConfigMap.Name, s.ConfigMap.Items, here.Child("configMap"))
		}
		if s.DownwardAPI != nil {
			count++
			for j := range s.DownwardAPI.Items {
				file := &s.DownwardAPI.Items[j]
				errs = append(errs, validateDownward(file, here.Child("downwardAPI"))...)
				if file.Path != "" {
					taken(file.Path, file.Path)
				}
			}
		}
		if t := s.ServiceAccountToken; t != nil {
			count++
			errs = append(errs, validateTokenProjection(t, here.Child("serviceAccountToken", "expirationSeconds"), at.Child("path"))...)
		}
		if b := s.ClusterTrustBundle; b != nil {
			count++
			errs = append(errs, validateBundleProjection(b, here.Child("clusterTrustBundle"))...)
			taken(b.Path, b.Path)
		}
		if c := s.PodCertificate; c != nil {
			count++
			errs = append(errs, validateCertificateProjection(c, here.Child("podCertificate"), taken)...)
		}
		if count > 1 {
			errs = append(errs, field.Forbidden(here, "may not specify more than 1 volume type per source"))
		}
	}
	return errs
}

func validateTokenProjection(t *corev1.ServiceAccountTokenProjection, seconds, path *field.Path) field.ErrorList {
	var errs field.ErrorList
	switch n := deref(t.ExpirationSeconds); {
	case t.ExpirationSeconds == nil:
		errs = append(errs, field.Required(seconds, ""))
	case n < 10*60:
		errs = append(errs, field.Invalid(seconds, n, "may not specify a duration less than 10 minutes"))
	case n > 1<<32:
		errs = append(errs, field.Invalid(seconds, n, "may not specify a duration larger than 2^32 seconds"))
	}
	if t.Path == "" {
		return append(errs, field.Required(path, ""))
	}
	return append(errs, inside(t.Path, path)...)
}

func validateBundleProjection(b *corev1.ClusterTrustBundleProjection, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	switch {
	case b.Name != nil && b.SignerName != nil:
		errs = append(errs, field.Invalid(at, gonames.Of(b), "only one of name and signerName may be used"))
	case b.Name != nil:
		if *b.Name == "" {
			errs = append(errs, field.Required(at.Child("name"), "must be a valid object name"))
		}
		errs = append(errs, checkName(*b.Name, at.Child("name"), func(name string) []string {
			return prefixed("not a valid clustertrustbundlename", bundleReference(name))
		})...)
		if b.LabelSelector != nil {
			errs = append(errs, field.Invalid(at.Child("labelSelector"), b.LabelSelector, "labelSelector must be unset if name is specified"))
		}
	case b.SignerName != nil:
		if *b.SignerName == "" {
			errs = append(errs, field.Required(at.Child("signerName"), "must be a valid signer name"))
		}
		errs = append(errs, signerName(*b.SignerName, at.Child("signerName"))...)
		errs = append(errs, wellFormed(b.LabelSelector, at.Child("labelSelector"))...)
	default:
		errs = append(errs, field.Required(at, "either name or signerName must be specified"))
	}
	errs = append(errs, needs(at, "path", b.Path)...)
	return append(errs, inside(b.Path, at.Child("path"))...)
}

// How long a pod's certificate may be valid, in seconds. Source: k8s.io/api, certificates/v1.
const (
	minCertificateSeconds     = 60 * 60
	maxCertificateSeconds     = 91 * 24 * 60 * 60
	maxKubernetesCertificates = 24 * 60 * 60 // from Kubernetes' own signers
)

func validateCertificateProjection(c *corev1.PodCertificateProjection, at *field.Path, taken func(path, value string)) field.ErrorList {
	errs := signerName(c.SignerName, at.Child("signerName"))
	errs = append(errs, validateUserAnnotations(c.UserAnnotations, at.Child("userAnnotations"))...)
	errs = append(errs, supported(c.KeyType, at.Child("keyType"), "RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519")...)
	if n := c.MaxExpirationSeconds; n != nil {
		most := int32(maxCertificateSeconds)
		if kubernetesSigner(c.SignerName) {
			most = maxKubernetesCertificates
		}
		if *n < minCertificateSeconds {
			errs = append(errs, field.Invalid(at.Child("maxExpirationSeconds"), *n, fmt.Sprintf("if provided, maxExpirationSeconds must be >= %d", minCertificateSeconds)))
		}
		if *n > most {
			errs = append(errs, field.Invalid(at.Child("maxExpirationSeconds"), *n, fmt.Sprintf("if provided, maxExpirationSeconds must be <= %d", most)))
		}
	}
	for _, file := range []struct{ field, path string }{
		{"credentialBundlePath", c.CredentialBundlePath}, {"keyPath", c.KeyPath}, {"certificateChainPath", c.CertificateChainPath},
	} {
		if file.path != "" {
			errs = append(errs, inside(file.path, at.Child(file.field))...)
			taken(file.path, file.path)
		}
	}
	if c.CredentialBundlePath+c.KeyPath+c.CertificateChainPath == "" {
		errs = append(errs, field.Required(at, "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"))
	}
	return errs
}

func validateEphemeral(e *corev1.EphemeralVolumeSource, at *field.Path) field.ErrorList {
	t := e.VolumeClaimTemplate
	if t == nil {
		return field.ErrorList{field.Required(at, "")}
	}
	errs := validateTemplateMeta(&t.ObjectMeta, at.Child("metadata"))
	return append(errs, validateClaimSpec(&t.Spec, at.Child("spec"))...)
}
