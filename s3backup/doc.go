// Package s3backup keeps a control plane's backups in Amazon S3 or a compatible object store.
//
//	storage, err := s3backup.Open(ctx, "s3://my-bucket/production?region=eu-west-1")
//	cfg.Backups = controlplane.BackupSchedule{Storage: storage, Passphrase: passphrase}
//
// It is a module of its own, so that only the applications that use it depend on the AWS SDK.
//
// The bucket must exist. The credentials need s3:ListBucket on it, and s3:GetObject, s3:PutObject, s3:DeleteObject and
// s3:AbortMultipartUpload below the prefix. A failed upload is aborted, but after a crash or an outage its parts remain and are
// billed, so give the bucket a lifecycle rule that aborts incomplete multipart uploads.
//
// An upload buffers about 32 MiB, and a backup can have up to 78 GiB.
package s3backup

// Tested in compat/s3.
