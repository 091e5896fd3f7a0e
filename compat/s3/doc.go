// Package s3 tests the module s3backup against a real object store, SeaweedFS. The tests need its program, weed, on PATH;
// .ci/install gets it from conda-forge.
package s3
