// Package tempdirs orders the removal of a test's temporary directories after its other cleanups.
package tempdirs

// Tested in controller/controllertest.
