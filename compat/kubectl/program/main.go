// Program is kubectl, built from k8s.io/kubectl. .ci/kubectl installs it for the tests that look for kubectl in PATH.
package main

import (
	"k8s.io/component-base/cli"
	"k8s.io/kubectl/pkg/cmd"
	"k8s.io/kubectl/pkg/cmd/util"
)

func main() {
	if err := cli.RunNoErrOutput(cmd.NewDefaultKubectlCommand()); err != nil {
		util.CheckErr(err) // prints the error in kubectl's format and exits
	}
}
