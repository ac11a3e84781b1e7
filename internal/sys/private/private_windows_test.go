package private

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"golang.org/x/sys/windows"
)

// admitsEveryone reports whether a file's access list has an entry for the group Everyone.
func admitsEveryone(t *testing.T, path string) bool {
	t.Helper()
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`\(A;[^)]*;WD\)`).MatchString(descriptor.String())
}

// openDir returns a directory whose new files everyone can read.
func openDir(t *testing.T) string {
	dir := t.TempDir()
	descriptor, err := privateList("(A;OICI;FR;;;WD)", "OICI")
	if err == nil {
		err = setList(dir, descriptor)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestCreateFollowsTheMode(t *testing.T) {
	dir := openDir(t)
	for mode, public := range map[fs.FileMode]bool{0o600: false, 0o640: false, 0o644: true} {
		path := filepath.Join(dir, mode.String())
		file, err := Create(path, mode)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := file.WriteString("secret"); errors.Join(err, file.Close()) != nil {
			t.Fatal("cannot write", err)
		}
		if got := admitsEveryone(t, path); got != public {
			t.Errorf("mode %o: everyone is admitted: %t, want %t", mode, got, public)
		}
		if _, err := Create(path, mode); !errors.Is(err, fs.ErrExist) {
			t.Errorf("mode %o: creating the file again: got %v, want %v", mode, err, fs.ErrExist)
		}
	}
}

func TestCreateTemp(t *testing.T) {
	file, err := CreateTemp(openDir(t), "a-*.tmp")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if !regexp.MustCompile(`\\a-\d+\.tmp$`).MatchString(file.Name()) || admitsEveryone(t, file.Name()) {
		t.Errorf("%s has the wrong name, or admits everyone", file.Name())
	}
}

func TestCopyList(t *testing.T) {
	dir := openDir(t)
	secret, err := CreateTemp(dir, "secret")
	if err != nil {
		t.Fatal(err)
	}
	defer secret.Close()
	path := filepath.Join(dir, "copy")
	if err := os.WriteFile(path, nil, 0o666); err != nil || !admitsEveryone(t, path) {
		t.Fatal("want a public file", err)
	}
	if err := CopyList(secret.Name(), path); err != nil || admitsEveryone(t, path) {
		t.Error("the copy still admits everyone", err)
	}
}

func TestMkdir(t *testing.T) {
	dir := filepath.Join(openDir(t), "data")
	if err := Mkdir(dir); err != nil || admitsEveryone(t, dir) {
		t.Error("the directory admits everyone", err)
	}
	if err := Mkdir(dir); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating the directory again: got %v, want %v", err, fs.ErrExist)
	}
}

func TestRestrictDir(t *testing.T) {
	dir := filepath.Join(openDir(t), "data")
	if err := os.Mkdir(dir, 0o700); err != nil || !admitsEveryone(t, dir) {
		t.Fatal("want a public directory", err)
	}
	if err := RestrictDir(dir); err != nil || admitsEveryone(t, dir) {
		t.Error("the directory still admits everyone", err)
	}
}

func TestOwnEntries(t *testing.T) {
	for list, want := range map[string]string{
		"O:BAD:": "",
		"O:BAD:(D;;FW;;;WD)(A;;FR;;;WD)(A;;FR;;;BU)(A;;FR;;;AU)":                          "(D;;FW;;;WD)",
		"O:BAD:NO_ACCESS_CONTROL":                                                         "",
		"O:BAD:AI(A;OICIID;FA;;;SY)(A;CIID;0x4;;;BU)":                                     "",
		"O:BAD:AI(D;;FA;;;BG)(A;OICI;FR;;;BO)(A;OICIIOID;GA;;;CO)":                        "(D;;FA;;;BG)(A;OICI;FR;;;BO)",
		`D:(XA;;FR;;;WD;((a == 1) && (b == 2)))(XA;ID;FR;;;BU;((a == 1) && (Exists ID)))`: `(XA;;FR;;;WD;((a == 1) && (b == 2)))`,
	} {
		if got := ownEntries(list); got != want {
			t.Errorf("%s: got %q, want %q", list, got, want)
		}
	}
}
