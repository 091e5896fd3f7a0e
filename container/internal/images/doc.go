// Package images pulls the images of units, and removes those that are no longer used.
//
// # Pulls
//
// [Store.Ensure] uses a present image without a pull. As in Kubernetes, an image with the tag latest, or with neither tag nor digest, is
// pulled every time; but if the registry cannot be reached, the present image is used. Request.Always makes no such exception.
//
// Concurrent requests with the same image, namespace and credentials share a pull, which is canceled with the last of them. A namespace
// waits for a pull only while another of its own is under way.
//
// # Access
//
// An image that was pulled with a Secret is restricted, under all of its names and its ID, to the namespaces that have pulled it
// themselves. Package pullrecord keeps the records, with the namespace in the place of the Secret. An image that was on the machine
// before, or was first pulled without a Secret, is available to all.
//
// A Store knows only its own pulls: an image that a kubelet or another agent has pulled into the same runtime counts as preloaded. And a
// runtime does not download content that it has, so a tenant who knows the digests of an image's configuration and layers can name them in
// a manifest in another registry.
//
// # Removal
//
// [Store.Run] removes only images that a pull of this Store has added to the machine. If that is in doubt, as after a crash between a pull
// and its record, the image stays.
//
// On a runtime without Capabilities.Images, a Store makes no calls and writes no files.
package images

// Tested in container.
