package enforce

import "github.com/muster-sd/muster/kv/imports"

// checkImport requires a management token, because an import bypasses key rules and znode ACLs.
func (a *caller) checkImport() error {
	if !a.Management() {
		return imports.ErrDenied
	}
	return nil
}
