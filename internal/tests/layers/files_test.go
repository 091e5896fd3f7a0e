package layers_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// directAccess lists, by reason, the code that may write files or remove trees without internal/files. An entry is a package
// with those below it, or "package:function".
var directAccess = map[string][]string{
	"it implements durable writes itself": {
		"internal/files", "store", "agent:identify", "agent:appendLine", "examples/ci:store",
	},
	"kernel interfaces, not files on a disk":      {"proxy/ipvs", "internal/host/netsysctl"},
	"logs: readers skip damaged lines":            {"agent/internal/unitlog:openLogFile", "container:createLog", "container:follow", "cli/internal/command:openAuditLog", "kubelet:rotate", "kubelet:compress", "runtime/internal/crilog", "runtime/process:spawn", "controller/controllertest/assets"},
	"hints about a log, which load checks":        {"agent/internal/unitlog:mark", "agent/internal/unitlog:BeginRun"},
	"empty files: locks and mount points":         {"internal/node/nodebootstrap:LockDataDir", "kubelet:hostPath", "kubelet:messageMount", "kubelet/podnetwork:lockDir", "internal/node/volumemount:Bind", "kubelet/volume:realize", "runtime/process:lockDir", "runtime:lockCommandDir"},
	"in a container's own mount namespace":        {"runtime/process:target", "runtime/process:mirrorEntry"},
	"written again at every start":                {"examples/orchestrator:writeJoinFlags", "cli/internal/command:serveDashboard"},
	"compared by content and rewritten":           {"kubelet:hostsMount", "kubelet/volume:WriteOwned", "kubelet/volume:file"},
	"discarded at the next start if unreadable":   {"runtime/process:writeFile"},
	"processes do not outlive a power cut":        {"internal/unit/proctree:create", "examples/jobs:run"},
	"examples that run no pods and mount nothing": {"examples/kvstore", "examples/operator", "examples/simulate", "examples/vms"},
}

// TestFilesAreWrittenAndRemovedSafely keeps new code from writing a file that a power cut leaves empty, and from removing a
// tree across a mount point.
func TestFilesAreWrittenAndRemovedSafely(t *testing.T) {
	const root = "../../.."
	used := map[string]bool{}
	positions := token.NewFileSet()
	require.NoError(t, filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil || file == root {
			return err
		}
		if d.IsDir() && outsideModule(file, d) {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") {
			return nil
		}
		parsed, err := parser.ParseFile(positions, file, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		pkg := strings.TrimPrefix(path.Dir(filepath.ToSlash(file)), root)
		pkg = strings.TrimPrefix(pkg, "/")
		for _, call := range directCalls(parsed) {
			if strings.HasSuffix(pkg, "test") && call.name != "RemoveAll" {
				continue // files that test kits write end with the test, but the kits mount real volumes
			}
			if entry := exceptionFor(pkg, call.function); entry != "" {
				used[entry] = true
				continue
			}
			t.Errorf("%s: %s in %s:%s: use internal/files, or add it to directAccess if a power cut or a mount point cannot harm it",
				positions.Position(call.at), call.name, pkg, call.function)
		}
		return nil
	}))
	for _, entries := range directAccess {
		for _, entry := range entries {
			if !used[entry] {
				t.Errorf("directAccess: %q is no longer needed: remove it", entry)
			}
		}
	}
}

// outsideModule reports whether a directory holds no packages of this module.
func outsideModule(file string, d fs.DirEntry) bool {
	return strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || nestedModule(file)
}

func TestDirectCallsAreFound(t *testing.T) {
	parsed, err := parser.ParseFile(token.NewFileSet(), "", `package p
var remove = os.RemoveAll
func f() {
	files.RemoveAll(p); os.Remove(p); os.OpenFile(p, os.O_RDONLY|unix.O_NOFOLLOW, 0); pods.Create(ctx, pod)
	k.root.WriteFile(p, nil, 0); root.Create(p); os.OpenFile(p, os.O_CREATE|os.O_WRONLY, 0); os.OpenFile(p, flags, 0)
}`, 0)
	require.NoError(t, err)
	var found []string
	for _, call := range directCalls(parsed) {
		found = append(found, call.function+":"+call.name)
	}
	require.Equal(t, []string{":RemoveAll", "f:WriteFile", "f:Create", "f:OpenFile", "f:OpenFile"}, found)
}

func exceptionFor(pkg, function string) string {
	for _, entries := range directAccess {
		for _, entry := range entries {
			if entry == pkg+":"+function || under(pkg, entry) {
				return entry
			}
		}
	}
	return ""
}

// directCall is a use of a function of os, or a method of os.Root, that writes a file or removes a tree.
type directCall struct {
	name, function string
	at             token.Pos
}

func directCalls(file *ast.File) []directCall {
	var out []directCall
	for _, decl := range file.Decls {
		function := ""
		if f, ok := decl.(*ast.FuncDecl); ok {
			function = f.Name.Name
		}
		ast.Inspect(decl, func(n ast.Node) bool {
			if name := directName(n); name != "" {
				out = append(out, directCall{name, function, n.Pos()})
			}
			return true
		})
	}
	return out
}

// directName matches only by name, so that it also sees the files of other operating systems.
func directName(n ast.Node) string {
	switch n := n.(type) {
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok && x.Name == "files" {
			return ""
		}
		if slices.Contains([]string{"WriteFile", "CreateTemp", "CopyFS", "Rename", "RemoveAll"}, n.Sel.Name) {
			return n.Sel.Name
		}
	case *ast.CallExpr:
		f, ok := n.Fun.(*ast.SelectorExpr)
		if ok && createsFile(f.Sel.Name, n.Args) {
			return f.Sel.Name
		}
	}
	return ""
}

func createsFile(function string, args []ast.Expr) bool {
	return (function == "Create" && len(args) == 1) || (function == "OpenFile" && len(args) == 3 && mayCreate(args[1]))
}

// mayCreate reports whether the flags of OpenFile may create, empty or extend a file.
func mayCreate(flags ast.Expr) bool {
	switch flags := flags.(type) {
	case *ast.BinaryExpr:
		return mayCreate(flags.X) || mayCreate(flags.Y)
	case *ast.SelectorExpr:
		return !strings.HasPrefix(flags.Sel.Name, "O_") || slices.Contains([]string{"O_CREATE", "O_CREAT", "O_TRUNC", "O_APPEND"}, flags.Sel.Name)
	}
	return true
}
