package manual_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

const buildCommand = "go mod init example.com/jobs && go mod tidy && go build"

// TestGuides follows the first section of each guide. Linking is slow, so their programs become the packages of one binary, which runs
// the one that $GUIDE names.
func TestGuides(t *testing.T) {
	testenv.Long(t)
	testenv.Need(t, "curl", "curl", "--version")
	builder := startShell(t)
	transcripts := map[string]string{}
	var imports, cases strings.Builder
	for _, name := range guides {
		transcripts[name] = writeGuide(t, name, filepath.Join(builder.dir, name))
		fmt.Fprintf(&imports, "import %q\n", "example.com/jobs/"+name)
		fmt.Fprintf(&cases, "case %q: %s.Main()\n", name, name)
	}
	main := fmt.Sprintf(`package main; import "os"; %s func main() { switch os.Getenv("GUIDE") { %s } }`, &imports, &cases)
	require.NoError(t, os.WriteFile(filepath.Join(builder.dir, "main.go"), []byte(main), 0o600))
	builder.run(buildCommand)

	for _, name := range guides {
		t.Run(name, func(t *testing.T) {
			transcript, ok := strings.CutPrefix(transcripts[name], "$ "+buildCommand+"\n")
			require.True(t, ok, "the first command must be %s", buildCommand)
			sh := startShell(t)
			require.NoError(t, os.CopyFS(sh.dir, os.DirFS(filepath.Join(builder.dir, name))))
			require.NoError(t, os.Symlink(filepath.Join(builder.dir, "jobs"), filepath.Join(sh.dir, "jobs")))
			sh.run("export no_proxy=127.0.0.1 GUIDE=" + name)
			sh.replay(strings.ReplaceAll(transcript, "8080", fmt.Sprint(testport.Reserve(t).Port())))
		})
	}
}

// writeGuide writes the program of a guide to dir, as a package that exports Main. It returns the guide's console blocks.
func writeGuide(t *testing.T, name, dir string) (transcript string) {
	require.NoError(t, os.CopyFS(dir, os.DirFS("../../../examples/jobs")))
	steps, _ := splitGuide(readFile(t, "../../../docs/"+name+".md"))
	for _, b := range block.FindAllStringSubmatch(steps, -1) {
		paragraph, language, text := b[1], b[2], b[3]
		if language == "console" {
			transcript += text
		} else {
			edit(t, dir, paragraph, language, text)
		}
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	asPackage := strings.NewReplacer("package main\n", "package "+name+"\n", "func main()", "func Main()")
	for _, path := range files {
		require.NoError(t, os.WriteFile(path, []byte(asPackage.Replace(readFile(t, path))), 0o600))
	}
	return transcript
}
