// Package hookbody decodes the response of an admission, conversion, authentication or authorization webhook as
// kube-apiserver does.
package hookbody

// Tested in apiserver.
