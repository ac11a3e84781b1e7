package errno

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestSocketsReturnTheseErrors(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if _, err := net.Listen("tcp", listener.Addr().String()); !errors.Is(err, AddressInUse) {
		t.Errorf("a second listener: got %v, want %v", err, AddressInUse)
	}
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	// The client's port is taken, but nothing listens there.
	if _, err := net.Dial("tcp", client.LocalAddr().String()); !errors.Is(err, Refused) {
		t.Errorf("a port without a listener: got %v, want %v", err, Refused)
	}
}

func TestPortableCodeUsesThisPackage(t *testing.T) {
	names := regexp.MustCompile(`syscall\.E(ADDR|CONN|HOST|NET|NOTCONN|TIMEDOUT|MSGSIZE|PIPE|MFILE|NOSPC)\w*`)
	forUnix := regexp.MustCompile(`_(linux|darwin|unix)(_test)?\.go$`)
	files := 0
	err := filepath.WalkDir("../../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || forUnix.MatchString(path) || filepath.Base(filepath.Dir(path)) == "errno" {
			return err
		}
		files++
		text, err := os.ReadFile(path)
		if name := names.Find(text); name != nil {
			t.Errorf("%s uses %s, which Windows never returns; use package errno", path, name)
		}
		return err
	})
	if err != nil || files == 0 {
		t.Fatalf("read %d files: %v", files, err)
	}
}
