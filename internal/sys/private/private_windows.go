package private

import (
	"cmp"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/windows"
)

// inheritable holds the SDDL flags of an entry that passes to files and subdirectories.
const inheritable = "OICI"

// Create creates a file, and opens it. It fails if the file exists. Unless the mode is public, the
// file is private from its first moment. A later change of the list would not affect a handle that
// another user has opened meanwhile.
func Create(path string, mode fs.FileMode) (*os.File, error) {
	if IsPublic(mode) {
		return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	}
	name, attributes, err := prepare(path, "")
	if err != nil {
		return nil, err
	}
	file, err := windows.CreateFile(name, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE,
		attributes, windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL|windows.FILE_FLAG_OPEN_REPARSE_POINT, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(file), path), nil
}

// Mkdir creates a private directory, whose contents inherit its access list.
func Mkdir(path string) error {
	name, attributes, err := prepare(path, inheritable)
	if err != nil {
		return err
	}
	if err := windows.CreateDirectory(name, attributes); err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	return nil
}

// prepare returns the arguments with which Windows creates a private file or directory.
func prepare(path, flags string) (*uint16, *windows.SecurityAttributes, error) {
	name, nameErr := windows.UTF16PtrFromString(path)
	descriptor, listErr := privateList("", flags)
	attributes := &windows.SecurityAttributes{SecurityDescriptor: descriptor}
	attributes.Length = uint32(unsafe.Sizeof(*attributes))
	return name, attributes, errors.Join(nameErr, listErr)
}

// CreateTemp is like [os.CreateTemp], but the file is private.
func CreateTemp(dir, pattern string) (*os.File, error) {
	prefix, suffix, _ := strings.CutLast(pattern, "*")
	for {
		name := prefix + strconv.FormatUint(uint64(rand.Uint32()), 10) + suffix
		if file, err := Create(filepath.Join(cmp.Or(dir, os.TempDir()), name), 0o600); !errors.Is(err, fs.ErrExist) {
			return file, err
		}
	}
}

// RestrictDir makes a directory private, together with its present and future contents. The
// directory's owner keeps access, and so do the accounts that an administrator has named for this
// very directory. RestrictDir does nothing if the directory inherits no permissions.
func RestrictDir(path string) error {
	err := restrictDir(path)
	if err == nil || errors.Is(err, errors.ErrUnsupported) { // some file systems have no access lists
		return nil
	}
	return &fs.PathError{Op: "set the access list of", Path: path, Err: err}
}

func restrictDir(path string) error {
	old, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION|windows.DACL_SECURITY_INFORMATION)
	if err != nil || old == nil || isProtected(old) {
		return err
	}
	kept := ownEntries(old.String()) // entries that deny must stay first
	if kept != "" && strings.Count(kept, "(") == strings.Count(old.String(), "(") {
		return nil // no entry has to go
	}
	if owner, _, _ := old.Owner(); owner != nil {
		kept += "(A;" + inheritable + ";FA;;;" + owner.String() + ")"
	}
	descriptor, err := privateList(kept, inheritable)
	if err != nil {
		return err
	}
	return setList(path, descriptor)
}

// ownEntries returns the entries of an access list that are not inherited, except for those that
// admit all users. Both are in SDDL, where an entry has the form "(type;flags;rights;;;account)",
// and the flag ID marks an inherited one.
func ownEntries(list string) string {
	_, entries, _ := strings.Cut(strings.TrimSuffix(list, ")"), "(")
	var own strings.Builder
	for entry := range strings.SplitSeq(entries, ")(") {
		fields := strings.Split(entry, ";")
		if len(fields) < 6 || strings.Contains(fields[1], "ID") {
			continue
		}
		// These are the groups Everyone, Users and Authenticated Users.
		if fields[0] != "A" || !slices.Contains([]string{"WD", "BU", "AU"}, fields[5]) {
			own.WriteString("(" + entry + ")")
		}
	}
	return own.String()
}

// CopyList gives the file at to the access list of the file at from.
func CopyList(from, to string) error {
	descriptor, err := windows.GetNamedSecurityInfo(from, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err == nil && descriptor != nil {
		err = setList(to, descriptor)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// privateList returns an access list that inherits nothing. It has the SDDL entries in first, and
// entries with the given inheritance flags for the current user, the administrators and the system.
func privateList(first, flags string) (*windows.SECURITY_DESCRIPTOR, error) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	var list strings.Builder
	for _, account := range []string{user.User.Sid.String(), "BA", "SY"} {
		list.WriteString("(A;" + flags + ";FA;;;" + account + ")")
	}
	return windows.SecurityDescriptorFromString("D:P" + first + list.String())
}

// isProtected reports whether an access list inherits nothing from the parent directory.
func isProtected(descriptor *windows.SECURITY_DESCRIPTOR) bool {
	control, _, _ := descriptor.Control()
	return control&windows.SE_DACL_PROTECTED != 0
}

// setList gives a file the access list of descriptor. Windows passes a directory's list on to its
// contents.
func setList(path string, descriptor *windows.SECURITY_DESCRIPTOR) error {
	list, _, err := descriptor.DACL()
	if errors.Is(err, windows.ERROR_OBJECT_NOT_FOUND) { // the file system has no access lists
		return nil
	} else if err != nil {
		return err
	}
	var inheritance windows.SECURITY_INFORMATION = windows.UNPROTECTED_DACL_SECURITY_INFORMATION
	if isProtected(descriptor) {
		inheritance = windows.PROTECTED_DACL_SECURITY_INFORMATION
	}
	return windows.SetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION|inheritance, nil, nil, list, nil)
}
