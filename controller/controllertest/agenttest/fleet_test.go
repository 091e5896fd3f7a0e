package agenttest_test

import (
	"testing"
	"testing/synctest"
)

// TestExample runs the package's Example, which cannot get a *testing.T itself.
func TestExample(t *testing.T) { synctest.Test(t, testVMMoves) }

func TestExampleAutoscaler(t *testing.T) { synctest.Test(t, testAutoscaler) }

func TestExampleNewHA(t *testing.T) { synctest.Test(t, testFailover) }
