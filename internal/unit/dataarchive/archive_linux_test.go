package dataarchive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// newDir returns an empty directory that is alone in its parent.
func newDir(t testing.TB) string {
	dir := filepath.Join(t.TempDir(), "files")
	require.NoError(t, os.Mkdir(dir, 0o700))
	t.Cleanup(func() { require.NoError(t, files.RemoveAll(dir)) })
	return dir
}

func writeSparse(t testing.TB, path string, size int64, offsets ...int64) {
	file, err := os.Create(path)
	require.NoError(t, err)
	for _, offset := range offsets {
		_, err := file.WriteAt([]byte("data"), offset)
		require.NoError(t, err)
	}
	require.NoError(t, errors.Join(file.Truncate(size), file.Close()))
}

func sample(t testing.TB) string {
	dir := newDir(t)
	at := func(name string) string { return filepath.Join(dir, name) }
	long := "sub/" + strings.Repeat("é", 100) + "\xff\n"
	require.NoError(t, errors.Join(
		os.MkdirAll(at("sub/empty"), 0o750), os.WriteFile(at("sub/a"), []byte("hello"), 0o640), os.WriteFile(at(long), nil, 0o400),
		os.Link(at(long), at("hard")), os.Symlink("/etc/absent", at("absolute")), os.Symlink(long, at("relative")),
		unix.Mkfifo(at("pipe"), 0o620), os.Chtimes(at("sub/a"), time.Unix(5, 6), time.Unix(-7, 8)),
	))
	writeSparse(t, at("holes"), 1<<20+1, 64<<10, 512<<10)
	writeSparse(t, at("hole"), 1<<20)
	writeSparse(t, at("tail"), 1<<20+4, 1<<20)
	if os.Geteuid() == 0 {
		require.NoError(t, errors.Join(os.Lchown(at("sub/a"), 3_000_000, 7), os.Lchown(at("absolute"), 8, 9)))
	}
	require.NoError(t, errors.Join(unix.Chmod(at("sub/a"), 0o6751), unix.Chmod(at("sub"), 0o1550), unix.Chmod(dir, 0o751)))
	return dir
}

// describe returns all properties that must survive, by the names of the entries.
func describe(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		require.NoError(t, err)
		var s unix.Stat_t
		require.NoError(t, unix.Lstat(path, &s))
		target, _ := os.Readlink(path)
		text := fmt.Sprintf("%o %d:%d %v links=%d %s", s.Mode, s.Uid, s.Gid, s.Mtim, s.Nlink, target)
		if entry.Type().IsRegular() {
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			text += fmt.Sprintf("%x sparse=%t", sha256.Sum256(content), s.Blocks*512 < s.Size/2)
		}
		all[strings.TrimPrefix(path, dir)] = text
		return nil
	}))
	return all
}

func export(t testing.TB, source Source) []byte {
	var stream bytes.Buffer
	require.NoError(t, Write(t.Context(), &stream, source))
	return stream.Bytes()
}

func extract(t *testing.T, stream []byte) (string, Summary, error) {
	dir := newDir(t)
	summary, err := Extract(t.Context(), bytes.NewReader(stream), Target{Dir: dir})
	return dir, summary, err
}

func compress(stream []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(stream)
	_ = w.Close()
	return out.Bytes()
}

func ordinary(t testing.TB, headers ...tar.Header) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, h := range headers {
		h.Uid, h.Gid, h.Mode = os.Geteuid(), os.Getegid(), 0o550
		require.NoError(t, w.WriteHeader(&h))
		_, _ = w.Write(make([]byte, h.Size))
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

func TestEverythingButSocketsSurvives(t *testing.T) {
	dir := sample(t)
	require.NoError(t, unix.Mknod(filepath.Join(dir, "socket"), unix.S_IFSOCK|0o600, 0))
	hasAttribute := unix.Setxattr(filepath.Join(dir, "hole"), "user.note", []byte("a\x00b"), 0) == nil
	var skipped []string
	stream := export(t, Source{Dir: dir, New: true, Skipped: func(name string) { skipped = append(skipped, name) }})
	require.Equal(t, []string{"./socket"}, skipped)
	want := describe(t, dir)
	delete(want, "/socket")
	for _, stream := range [][]byte{stream, compress(stream)} {
		copied, summary, err := extract(t, stream)
		require.NoError(t, err)
		require.Equal(t, Summary{Entries: int64(len(want)), Verified: true, New: true}, summary)
		require.Equal(t, want, describe(t, copied))
		if value := make([]byte, 3); hasAttribute {
			_, err := unix.Getxattr(filepath.Join(copied, "hole"), "user.note", value)
			require.NoError(t, err)
			require.Equal(t, "a\x00b", string(value))
		}
	}
}

func TestGNUTarReadsAndWritesArchives(t *testing.T) {
	if version, _ := exec.Command("tar", "--version").Output(); !bytes.Contains(version, []byte("GNU tar")) {
		t.Skip("needs GNU tar")
	}
	dir, copied := sample(t), newDir(t)
	want := describe(t, dir)
	cmd := exec.Command("tar", "-xp", "--warning=no-timestamp", "-C", copied)
	cmd.Stdin = bytes.NewReader(export(t, Source{Dir: dir}))
	output, err := cmd.CombinedOutput()
	require.Empty(t, string(output))
	require.NoError(t, err)
	got := describe(t, copied)
	got["/sub/a"] = want["/sub/a"] // some versions round a time before 1970 differently
	require.Equal(t, want, got)

	for _, format := range []string{"--format=gnu", "--format=pax", "--sparse-version=0.0"} {
		stream, err := exec.Command("tar", "-cS", "--format=pax", format, "-C", dir, ".").Output()
		require.NoError(t, err)
		copied, summary, err := extract(t, stream)
		require.NoError(t, err, format)
		require.Equal(t, Summary{Entries: int64(len(want))}, summary)
		_, content, _ := strings.Cut(want["/holes"], "links")
		require.Contains(t, describe(t, copied)["/holes"], content, format)
	}
}

func TestHolesCostNothing(t *testing.T) {
	dir := newDir(t)
	writeSparse(t, filepath.Join(dir, "disk"), 1<<40, 1<<39)
	stream := export(t, Source{Dir: dir})
	require.Less(t, len(stream), 4<<20)
	copied, _, err := extract(t, stream)
	require.NoError(t, err)
	info, err := os.Stat(filepath.Join(copied, "disk"))
	require.NoError(t, err)
	require.EqualValues(t, int64(1<<40), info.Size())
}

func TestAFileWithTooManyHolesKeepsThem(t *testing.T) {
	testenv.Long(t)
	dir := newDir(t)
	var offsets []int64
	for i := range int64(maxExtents + 1) {
		offsets = append(offsets, i*3*holeSize)
	}
	writeSparse(t, filepath.Join(dir, "disk"), (maxExtents+1)*3*holeSize, offsets...)
	copied, _, err := extract(t, export(t, Source{Dir: dir}))
	require.NoError(t, err)
	require.Equal(t, describe(t, dir), describe(t, copied))
}

func TestGzipMayBePaddedWithZeros(t *testing.T) {
	archive := ordinary(t, tar.Header{Name: "a", Size: 5})
	whole, split := compress(archive), append(compress(archive[:700]), compress(archive[700:])...)
	for _, zeros := range []int{0, 1, 9, 10240 - len(whole)} {
		for _, stream := range [][]byte{whole, split} {
			_, _, err := extract(t, append(bytes.Clone(stream), make([]byte, zeros)...))
			require.NoError(t, err, "%d zeros", zeros)
		}
		_, _, err := extract(t, append(bytes.Clone(whole[:len(whole)-6]), make([]byte, zeros)...))
		require.Error(t, err, "truncated, and %d zeros", zeros)
		_, _, err = extract(t, append(append(bytes.Clone(whole), make([]byte, zeros)...), "more than padding"...))
		require.Error(t, err, "%d zeros and text", zeros)
	}
}

func TestNoPartOfAnArchiveIsTakenForTheWhole(t *testing.T) {
	dir := newDir(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "a"), []byte("hello"), 0o600))
	exported := export(t, Source{Dir: dir})
	for _, stream := range [][]byte{exported, compress(exported), ordinary(t, tar.Header{Name: "a", Size: 5}, tar.Header{Name: "b"})} {
		for length := 0; length < len(stream); length += blockSize / 2 {
			_, _, err := extract(t, stream[:length])
			require.ErrorIs(t, err, ErrTruncated, "%d bytes", length)
		}
		_, _, err := extract(t, stream[:len(stream)-1])
		require.ErrorIs(t, err, ErrTruncated)
	}
	for length := 0; length < len(exported)-3*blockSize; length += blockSize { // as a crash can leave a file
		_, _, err := extract(t, append(bytes.Clone(exported[:length]), make([]byte, len(exported))...))
		require.Error(t, err, "%d bytes", length)
	}
	_, _, err := extract(t, bytes.Replace(exported, []byte("hello"), []byte("jello"), 1))
	require.ErrorContains(t, err, "digest does not match")
	_, _, err = extract(t, append(bytes.Clone(exported), exported...))
	require.ErrorContains(t, err, "continues after its end")
	_, _, err = extract(t, bytes.Repeat([]byte("text"), 1000))
	require.ErrorContains(t, err, "not a tar file")
}

func TestEntriesStayInside(t *testing.T) {
	up := tar.Header{Typeflag: tar.TypeSymlink, Name: "up", Linkname: ".."}
	for _, headers := range [][]tar.Header{
		{{Name: "../outside"}},
		{{Name: "a/../../outside"}},
		{{Name: filepath.Join(t.TempDir(), "outside")}},
		{up, {Name: "up/outside"}},
		{up, {Typeflag: tar.TypeDir, Name: "up/"}},
		{{Typeflag: tar.TypeLink, Name: "a", Linkname: "../outside"}},
		{up, {Typeflag: tar.TypeLink, Name: "a", Linkname: "up/outside"}},
	} {
		dir, _, err := extract(t, ordinary(t, headers...))
		require.ErrorContains(t, err, "outside the directory")
		require.NoFileExists(t, filepath.Join(dir, "../outside"))
	}
	_, _, err := extract(t, ordinary(t, tar.Header{Typeflag: tar.TypeChar, Name: "device"}))
	require.ErrorContains(t, err, "devices are not imported")
}

func TestEntriesComeInAnyOrder(t *testing.T) {
	dir, _, err := extract(t, ordinary(t,
		tar.Header{Typeflag: tar.TypeDir, Name: "a/", ModTime: time.Unix(9, 0)},
		tar.Header{Typeflag: tar.TypeSymlink, Name: "b/c/d", Linkname: "../../../outside"},
		tar.Header{Name: "a/late"},
		tar.Header{Name: "b/c/d", Size: 3},
	))
	require.NoError(t, err)
	got := describe(t, dir)
	require.Regexp(t, `^40550 \S+ {9 0}`, got["/a"])
	require.Regexp(t, `^100550 `, got["/b/c/d"])
	require.NoFileExists(t, filepath.Join(dir, "../outside"))
}

func TestALargeFileIsRejectedBeforeItIsRead(t *testing.T) {
	full := errors.New("full")
	stream := ordinary(t, tar.Header{Name: "a", Size: spaceInterval + 1})[:2*blockSize]
	_, err := Extract(t.Context(), bytes.NewReader(stream), Target{Dir: newDir(t), Fits: func(bytes int64) error {
		return map[bool]error{true: full}[bytes > spaceInterval]
	}})
	require.ErrorIs(t, err, full)
}

func FuzzExtract(f *testing.F) {
	f.Add(export(f, Source{Dir: sample(f)}))
	f.Add(ordinary(f, tar.Header{Typeflag: tar.TypeSymlink, Name: "a", Linkname: ".."}, tar.Header{Name: "b/c", Size: 1}))
	f.Fuzz(func(t *testing.T, stream []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // holes in the other formats are read as zeros
		defer cancel()
		dir := newDir(t)
		_, _ = Extract(ctx, bytes.NewReader(stream), Target{Dir: dir})
		beside, err := os.ReadDir(filepath.Dir(dir))
		require.NoError(t, err)
		require.Len(t, beside, 1)
	})
}

func TestAttributesOfLinksAndPipesSurvive(t *testing.T) {
	dir := sample(t)
	attributes := map[string][2]string{ // "user." is not allowed on such files, and "trusted." needs root
		"pipe": {"system.posix_acl_access", "\x02\x00\x00\x00" +
			"\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\x07\x00\x00\x00" + "\x04\x00\x00\x00\xff\xff\xff\xff" +
			"\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"},
		"absolute": {"trusted.note", "of the link"},
		"relative": {"trusted.note", "not of the target"},
	}
	for name, a := range attributes {
		if unix.Lsetxattr(filepath.Join(dir, name), a[0], []byte(a[1]), 0) != nil {
			delete(attributes, name)
		}
	}
	copied, _, err := extract(t, export(t, Source{Dir: dir}))
	require.NoError(t, err)
	require.Equal(t, describe(t, dir), describe(t, copied))
	for name, a := range attributes {
		value := make([]byte, 100)
		n, err := unix.Lgetxattr(filepath.Join(copied, name), a[0], value)
		require.NoError(t, err, name)
		require.Equal(t, a[1], string(value[:n]))
	}
	_, err = unix.Lgetxattr(filepath.Join(copied, "hard"), "trusted.note", nil)
	require.Error(t, err, "the target of a link has got its attribute")

	link := tar.Header{Typeflag: tar.TypeSymlink, Name: "a", Linkname: "b", PAXRecords: map[string]string{attributePrefix + "user.a": "b"}}
	_, _, err = extract(t, ordinary(t, tar.Header{Name: "b"}, link))
	require.ErrorContains(t, err, `cannot give it the extended attribute "user.a"`)
}

// smallFiles returns a directory of 5,000 files with 100 bytes to 8 KB.
func smallFiles(b *testing.B) string {
	dir := newDir(b)
	for i := range 5000 {
		path := filepath.Join(dir, fmt.Sprint(i/100), fmt.Sprint(i))
		require.NoError(b, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, make([]byte, 100+i%80*100), 0o644)))
	}
	return dir
}

func BenchmarkWrite(b *testing.B) {
	for source := (Source{Dir: smallFiles(b)}); b.Loop(); {
		require.NoError(b, Write(b.Context(), io.Discard, source))
	}
}

func BenchmarkExtract(b *testing.B) {
	for stream := export(b, Source{Dir: smallFiles(b)}); b.Loop(); {
		_, err := Extract(b.Context(), bytes.NewReader(stream), Target{Dir: newDir(b)})
		require.NoError(b, err)
	}
}

func TestAMountPointIsNotCopied(t *testing.T) {
	dir := newDir(t)
	shared := filepath.Join(dir, "shared")
	require.NoError(t, os.Mkdir(shared, 0o700))
	if err := unix.Mount(t.TempDir(), shared, "", unix.MS_BIND, ""); err != nil {
		t.Skipf("bind mounts need root: %v", err)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(shared, unix.MNT_DETACH)) })
	err := Write(t.Context(), io.Discard, Source{Dir: dir})
	require.ErrorIs(t, err, files.ErrMountPoint)
	require.ErrorContains(t, err, "./shared")
}
