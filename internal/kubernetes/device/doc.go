// Package device implements CEL device selectors for Dynamic Resource Allocation (DRA), as used in DeviceClasses and
// ResourceClaims. An expression refers to the variable device, which has the fields driver, allowMultipleAllocations,
// attributes and capacity.
//
//	c, err := device.NewCompiler()
//	s, err := c.Compile(`device.attributes["gpu.example.com"].model == "a100"`)
//	ok, err := s.Matches(ctx, device.Of("gpu.example.com", &slice.Spec.Devices[0]))
//
// Creating a [Compiler] takes a few milliseconds, so share one. It caches recently compiled expressions. All types in
// this package are safe for concurrent use.
//
// Attributes and capacities are grouped by domain. A name without a domain belongs to the domain of the driver's name.
// An unknown domain evaluates to an empty map, but an unknown name within a domain is an error. To avoid the error,
// test for the name first: "model" in device.attributes["gpu.example.com"]. See CELDeviceSelector in
// k8s.io/api/resource/v1.
package device
